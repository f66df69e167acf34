package usage

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/report"
)

// ownersMax bounds the pairs of a volume and a user that a census tells apart.
const ownersMax = 1 << 17

type figures = report.UsageFigures

func add(sum *figures, f figures) {
	sum.Files, sum.Size, sum.Stored = sum.Files+f.Files, sum.Size+f.Size, sum.Stored+f.Stored
}

// minus returns a-b, or 0 for a figure that is larger in b.
func minus(a, b figures) figures {
	return figures{Files: a.Files - min(a.Files, b.Files), Size: a.Size - min(a.Size, b.Size), Stored: a.Stored - min(a.Stored, b.Stored)}
}

// census is the result of one scan.
type census struct {
	pool     pool
	began    clock.Time
	measured time.Time
	percent  atomic.Int32

	mu      sync.Mutex // a preview is read while its scan runs
	state   report.UsageState
	volumes map[ashlar.VolumeID]*volume
	erasing volume // stands for all permanently deleted volumes
	images  []*image
	owners  map[owner]*figures
	dirs    tree

	missingGroups int
	sampled       bool
}

type owner struct {
	volume ashlar.VolumeID
	uid    uint32
}

// volume has the totals of a volume, or of the images in a pool.
type volume struct {
	name    string // of the pool, if the volume has images
	root    ashlar.Inode
	images  bool
	deleted bool

	files, trash figures
	// counted and countedTrash are the same according to the volume's own counters, without stored bytes.
	counted, countedTrash figures
	trashFrees            uint64
	// snapshotData is the stored data that only snapshots have.
	snapshotData uint64
	snapshotIDs  []uint64 // of all that are not being deleted, in ascending order
	snapshots    map[uint64]*snapshotUsage
}

// browsable reports whether the volume is reported by directory and by owner.
func (v *volume) browsable() bool { return !v.images && !v.deleted }

type snapshotUsage struct {
	name        string // empty for a snapshot that is pending or temporary
	size, frees uint64
}

type image struct {
	name                       string
	size, stored, snapshotData uint64
	snapshots                  []*snapshotUsage
}

func newCensus(t *leader.Term, p pool) *census {
	return &census{
		pool: p, began: t.Clock.Now(), measured: time.Unix(0, t.ClusterTime()).UTC(), state: report.UsageCounting,
		volumes: map[ashlar.VolumeID]*volume{}, erasing: volume{deleted: true}, owners: map[owner]*figures{}, dirs: newTree(directoriesMax),
	}
}

// loadVolumes adds the volumes and their snapshots. It returns about how many inodes they have.
func (c *census) loadVolumes(tx meta.Tx) (inodes uint64, err error) {
	volumes, err := namespace.Volumes(tx)
	if err != nil {
		return 0, err
	}
	for _, v := range volumes {
		c.addVolume(v.ID, &v.Volume, v.Usage)
	}
	trashes, err := trash.All(tx)
	if err != nil {
		return 0, err
	}
	for _, t := range trashes {
		if t.Deleted != nil {
			c.addVolume(t.ID, &t.Volume, t.Usage).deleted = true
		}
		if v := c.volumes[t.ID]; v != nil {
			v.countedTrash = figures{Files: t.Entries, Size: t.Bytes}
		}
	}
	for id, v := range c.volumes {
		all, err := namespace.Snapshots(tx, id)
		if err != nil {
			return 0, err
		}
		for _, s := range all {
			if s.Phase == namespace.SnapshotDeleting {
				continue
			}
			v.snapshotIDs, v.snapshots[s.ID] = append(v.snapshotIDs, s.ID), &snapshotUsage{size: s.Bytes}
			if s.Phase == namespace.SnapshotReady && s.Session == 0 {
				v.snapshots[s.ID].name = v.name + "@" + strings.TrimPrefix(s.Name, "@")
			}
		}
		inodes += v.counted.Files + v.countedTrash.Files
	}
	return inodes, nil
}

func (c *census) addVolume(id ashlar.VolumeID, r *namespace.Volume, u namespace.Usage) *volume {
	v := &volume{root: r.Root, counted: figures{Files: u.Inodes, Size: u.Bytes}, snapshots: map[uint64]*snapshotUsage{}}
	v.name, v.images = ashlar.ImagePool(r.Name)
	c.volumes[id] = v
	return v
}

// loadImages adds the images, and returns the accounts of their files.
func (c *census) loadImages(tx meta.Tx) (map[ashlar.Inode]account, error) {
	all, err := filescan.Images(tx)
	files := map[ashlar.Inode]account{}
	for _, r := range all {
		if !c.pool.hasImage(r.Name) {
			continue
		}
		m := &image{name: r.Name, size: r.Size}
		c.images, files[r.Inode] = append(c.images, m), account{image: m}
		for _, s := range r.Snapshots {
			x := &snapshotUsage{name: r.Name + "@" + s.Name, size: s.Size}
			m.snapshots, files[s.Inode] = append(m.snapshots, x), account{role: inSnapshot, image: m, frees: &x.frees}
		}
	}
	return files, err
}

// role says why a file exists. Shared data counts for the file with the lowest role.
type role uint8

const (
	named role = iota
	oldVersion
	upload
	open
	inTrash
	inSnapshot
)

// account says where a file counts.
type account struct {
	inode  ashlar.Inode
	role   role
	volume *volume
	dir    ashlar.Inode
	owner  owner
	image  *image
	// frees is the counter of the one snapshot or trash whose deletion removes the file's data, or nil.
	frees *uint64
}

// charge counts figures for a file.
func (c *census) charge(tx meta.Tx, a *account, f figures) error {
	v := a.volume
	switch a.role {
	case inSnapshot:
		if v.snapshotData += f.Stored; a.image != nil {
			a.image.snapshotData += f.Stored
		}
		return nil
	case inTrash:
		add(&v.trash, f)
		return nil
	}
	if add(&v.files, f); a.image != nil {
		a.image.stored += f.Stored
	}
	if !v.browsable() {
		return nil
	}
	if sum := c.owners[a.owner]; sum != nil {
		add(sum, f)
	} else if len(c.owners) < ownersMax {
		c.owners[a.owner] = new(f)
	}
	return c.dirs.add(tx, v.root, place{a.dir, a.role}, f)
}
