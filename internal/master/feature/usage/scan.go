package usage

import (
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// pageRecords is how many records a scan reads at a time.
	pageRecords = 2048
	// After burst, a scan pauses for as long as it works.
	burst = 2 * time.Second
	// rememberedMax bounds each of a scan's maps of single files.
	rememberedMax = 1 << 18
	// manyVersions is the number of data versions from which a scan remembers their snapshots.
	manyVersions = 8
)

// scan fills a census from one snapshot of the metadata.
type scan struct {
	l     leader.Leader
	clk   clock.Clock
	tx    meta.Tx
	c     *census
	meter *meter // nil if only logical sizes are counted

	imageFiles map[ashlar.Inode]account
	// objects has the buckets of the files without a name that the scan may meet a second time.
	objects map[ashlar.Inode]place
	// soleSnapshots caches namespace.SoleSnapshots.
	soleSnapshots map[ashlar.Inode]uint64

	// inPool caches hasGroups.
	inPool map[ashlar.PGID]bool

	inodes, expected uint64
	resumed          clock.Time
}

// takeCensus fills a census. Without measure, it leaves out the stored bytes.
func takeCensus(l leader.Leader, c *census, measure measureFunc) error {
	return l.Read(func(tx meta.Tx) error {
		s := &scan{l: l, clk: l.Term().Clock, tx: tx, c: c, objects: map[ashlar.Inode]place{}, soleSnapshots: map[ashlar.Inode]uint64{}, inPool: map[ashlar.PGID]bool{}}
		if measure != nil {
			s.meter = newMeter(s, measure)
		}
		for _, step := range []func() error{s.begin, s.countInodes, s.countObjects, s.countStacks, s.finish} {
			if err := step(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *scan) begin() (err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.expected, err = s.c.loadVolumes(s.tx); err == nil {
		s.imageFiles, err = s.c.loadImages(s.tx)
	}
	return err
}

func (s *scan) finish() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.meter == nil {
		s.c.state = report.UsageSizes
		return nil
	}
	s.c.state = report.UsageComplete
	return s.meter.flush()
}

// eachRecord decodes and visits all records of a kind. Only visit may use the transaction and the census.
func eachRecord[T any](s *scan, kind key.Kind, decode func(k, v []byte, record *T) error, visit func(*T) error) (err error) {
	var page []T
	for next, hi := key.Range(key.VolumePartition, kind); next != nil && err == nil; {
		lo := next
		page, next, s.resumed = page[:0], nil, s.clk.Now()
		s.tx.Scan(lo, hi, func(k, v []byte) bool {
			if len(page) == pageRecords {
				next = slices.Clone(k)
				return false
			}
			page = append(page, *new(T))
			if err = decode(k, v, &page[len(page)-1]); err != nil {
				err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			}
			return err == nil
		})
		if err == nil {
			err = visitPage(s.c, page, visit)
		}
		if err == nil {
			err = s.pause()
		}
	}
	return err
}

func visitPage[T any](c *census, page []T, visit func(*T) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := range page {
		if err := visit(&page[n]); err != nil {
			return err
		}
	}
	return nil
}

// pause publishes the progress, and limits a long scan to half of the time.
func (s *scan) pause() error {
	s.c.percent.Store(int32(min(99, 100*s.inodes/max(1, s.expected))))
	ctx, now := s.l.Term().Context, s.clk.Now()
	if now.Sub(s.c.began) < burst {
		return ctx.Err()
	}
	return s.l.Wait(ctx, nil, now.Sub(s.resumed))
}

// countInodes counts all inodes except those that only the index of a bucket refers to.
func (s *scan) countInodes() error {
	return eachRecord(s, key.KindInode, func(k, v []byte, i *namespace.Inode) error {
		i.Attr.Inode = key.Owner(k)
		return key.Decode(v, i)
	}, func(i *namespace.Inode) error {
		a, err := s.accountOf(i)
		if err != nil || a.role == oldVersion {
			return err
		}
		if a.role == named && i.Attr.Type == ashlar.TypeDir && a.volume.browsable() && s.c.pool.isAll() {
			s.c.dirs.addKnown(i.Attr.Inode, i.Parent)
		}
		return s.count(i, &a)
	})
}

// countObjects counts the old versions, and the objects whose keys are not paths, for their buckets.
func (s *scan) countObjects() error {
	type entry struct{ root, file ashlar.Inode }
	decode := func(k, v []byte, e *entry) (err error) {
		e.root, e.file, err = bucket.IndexedFile(k, v)
		return err
	}
	if err := eachRecord(s, key.KindUnmapped, decode, func(e *entry) error { return s.countObject(e.file, place{e.root, named}) }); err != nil {
		return err
	}
	return eachRecord(s, key.KindVersion, decode, func(e *entry) error { return s.countObject(e.file, place{e.root, oldVersion}) })
}

func (s *scan) countObject(file ashlar.Inode, at place) error {
	if _, counted := s.objects[file]; counted || file == 0 {
		return nil
	}
	i, err := loadInode(s.tx, file)
	if i == nil {
		return err
	}
	a, err := s.accountOf(i)
	if err != nil || a.role != oldVersion {
		return err
	}
	entries, err := namespace.IndexEntries(s.tx, i)
	if err != nil {
		return err
	}
	if _, stacked := s.tx.Get(key.Layer(i.Object.Layer)); (stacked || entries > 1) && len(s.objects) < rememberedMax {
		s.objects[file] = at
	}
	a.dir, a.role = at.dir, at.role
	return s.count(i, &a)
}

// count counts an inode and its top layer, which no other inode uses.
func (s *scan) count(i *namespace.Inode, a *account) error {
	s.inodes++
	groups := groupsOf(&i.Object.Layout)
	if ok, err := s.hasGroups(groups); !ok {
		return err
	}
	f := figures{Files: 1}
	if i.Attr.Type == ashlar.TypeFile {
		f.Size = i.Attr.Size
	} else if a.volume.images {
		return nil
	}
	if err := s.c.charge(s.tx, a, f); err != nil || s.meter == nil || f.Size == 0 {
		return err
	}
	owner := *a
	return s.meter.add(groups, share{layer: i.Object.Layer, shown: &owner, whole: a.frees})
}

func groupsOf(l *ashlar.Layout) []ashlar.PGID {
	switch {
	case len(l.Segments) == 0:
		return nil
	case len(l.Segments) == 1 && len(l.Segments[0].Groups) == 1: // most files
		return l.Segments[0].Groups
	}
	return l.AllGroups()
}

// loadInode returns nil if the inode does not exist.
func loadInode(tx meta.Tx, ino ashlar.Inode) (*namespace.Inode, error) {
	i := &namespace.Inode{Attr: ashlar.Attr{Inode: ino}}
	if ok, err := key.Load(tx, key.Inode(ino), i); !ok {
		return nil, err
	}
	return i, nil
}

// accountOf returns where an inode counts. Every file that only the index of a bucket refers to is
// returned as an old version in the root of its volume.
func (s *scan) accountOf(i *namespace.Inode) (a account, err error) {
	ino, v := i.Attr.Inode, s.c.volumes[i.Volume]
	if v == nil {
		v = &s.c.erasing
	} else if v.images {
		a = s.imageFiles[ino]
	}
	a.inode, a.volume, a.owner, a.dir = ino, v, owner{i.Volume, i.Attr.UID}, v.root
	switch {
	case i.Attr.Nlink > 0 && i.Attr.Type == ashlar.TypeDir:
		a.dir = ino
	case i.Attr.Nlink > 0:
		a.dir = i.Parent
	case namespace.IsHolder(i):
		a.role = inSnapshot
		a.frees, err = s.soleSnapshot(v, i)
	case namespace.IsTrashed(s.tx, ino):
		a.role = inTrash
		if _, inSnapshots := s.tx.Get(key.SharedData(ino)); !inSnapshots {
			a.frees = &v.trashFrees
		}
	default:
		a.role, err = s.namelessRole(i)
	}
	return a, err
}

func (s *scan) namelessRole(i *namespace.Inode) (role, error) {
	if entries, err := namespace.IndexEntries(s.tx, i); err != nil || entries > 0 {
		return oldVersion, err
	}
	if _, orphan := s.tx.Get(key.Orphan(i.Attr.Inode)); orphan {
		return open, nil
	}
	return upload, nil
}

// soleSnapshot returns the counter of the only snapshot that has the data of a holder, or nil.
func (s *scan) soleSnapshot(v *volume, holder *namespace.Inode) (*uint64, error) {
	if s.meter == nil {
		return nil, nil
	}
	id, ok := s.soleSnapshots[holder.Attr.Inode]
	if !ok {
		all, err := namespace.SoleSnapshots(s.tx, holder.Parent, v.snapshotIDs)
		if err != nil {
			return nil, err
		}
		if id = all[holder.Attr.Inode]; len(all) >= manyVersions && len(s.soleSnapshots) < rememberedMax {
			maps.Copy(s.soleSnapshots, all)
		}
	}
	if id == 0 {
		return nil, nil
	}
	return &v.snapshots[id].frees, nil
}
