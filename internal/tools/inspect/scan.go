package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Disk is a disk whose chunks are looked at.
type Disk struct {
	Dir    string `json:"dir"`
	UUID   string `json:"uuid"`
	Chunks int    `json:"chunks"`
	Broken int    `json:"chunks_unreadable"` // headers that can not be read
	// ListErrors has an error for each directory of chunks that cannot be listed.
	ListErrors []string `json:"list_errors,omitempty"`
	// NoGroups says that the group records can not be read: nothing on the disk
	// is preferred to what another one has.
	NoGroups bool `json:"no_group_records,omitempty"`
	// NoCatalog says that the catalog cannot be read, so an outdated or shortened chunk file looks intact.
	NoCatalog bool `json:"no_catalog,omitempty"`

	cluster ashlar.ClusterID
	synced  map[ashlar.PGID]ashlar.Epoch // last in-sync epoch
	records []chunkstore.GroupRecord
	marks   diskContext
	bounds  map[chunkstore.Key]chunkstore.RecordBounds
	shards  *shardstore.Store
}

// chunkReplica is one disk's replica of a chunk.
type chunkReplica struct {
	disk   *Disk
	key    chunkstore.Key
	name   string
	size   uint32
	epoch  ashlar.Epoch // of the last change
	end    uint32
	cover  uint32 // from here on nothing of the layer below shows
	mtime  int64  // of the file of which this is a chunk, as far as it tells
	told   int64  // when its own file was changed: what it notes is as of then
	origin wire.Origin
	synced ashlar.Epoch // the disk's last in-sync epoch of the group
	// current says that no disk was in sync in the group longer than this one, so its contents are the group's contents
	// (I-5). Another replica may hold data that was deleted, truncated or overwritten since. A replica that was being
	// filled may have empty regions of a later epoch.
	current bool
	// lostRecords says that end and cover are unreliable.
	lostRecords bool
	// orphan is set if the replica is a stripe without a chunk file.
	orphan wire.StripeID
}

// findLostRecords compares the replica's records with its disk's catalog.
func (c *chunkReplica) findLostRecords(f *chunkstore.ChunkFile) bool {
	synced := c.disk.marks.all || c.disk.marks.excused(c.key) == ""
	return f.FindLostRecords(synced, c.disk.bounds[c.key])
}

// chunkID is a chunk, whichever group it is in.
type chunkID struct {
	layer ashlar.LayerID
	index uint32
}

// Scan is what some disks of one cluster hold.
type Scan struct {
	Cluster string  `json:"cluster"`
	Disks   []*Disk `json:"disks"`

	fs       vfs.FS
	replicas map[chunkID][]*chunkReplica // the best first
	// stacks is what lies under layers, as the disk says that was in-sync longest
	// in the group: in the epoch that stacked has.
	stacks  map[layerIn]wire.Stacked
	stacked map[ashlar.PGID]ashlar.Epoch
	stripes shardset.Offline
}

// ScanDisks looks at every chunk of the disks. It refuses directories that are
// no disks, disks of different clusters, and one disk given twice. The complete replicas
// on the preferred disks, which must be among dirs, count as newer than those on the others.
func ScanDisks(ctx context.Context, fsys vfs.FS, dirs []string, progress func(chunks int), preferred ...string) (*Scan, error) {
	s := &Scan{
		fs: fsys, replicas: map[chunkID][]*chunkReplica{}, stacks: map[layerIn]wire.Stacked{}, stacked: map[ashlar.PGID]ashlar.Epoch{},
	}
	seen := map[string]string{}
	for _, dir := range dirs {
		d, err := s.openDisk(dir, slices.Contains(preferred, dir))
		if err != nil {
			return nil, err
		}
		if other, ok := seen[d.UUID]; ok {
			return nil, ashlar.E("scan disks", ashlar.Invalid, dir, fmt.Errorf("this is the same disk as %s, or a copy of it; specify only the newer one", other))
		}
		if len(s.Disks) > 0 && d.cluster != s.Disks[0].cluster {
			return nil, ashlar.E("scan disks", ashlar.WrongCluster, dir,
				fmt.Errorf("the disk belongs to cluster %s, but %s belongs to cluster %s", d.cluster, s.Disks[0].Dir, s.Disks[0].cluster))
		}
		seen[d.UUID] = dir
		s.openShards(d)
		s.Disks, s.Cluster = append(s.Disks, d), d.cluster.String()
	}
	hints := map[string]string{} // chunks of one file share its name
	n := 0
	for _, d := range s.Disks {
		err := s.eachChunk(ctx, d, func(name string, k chunkstore.Key) {
			s.add(d, name, k, hints)
			if n++; progress != nil {
				progress(n)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	s.rank()
	if err := s.addOrphans(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// preferredEpochs is added to the epochs of a preferred disk. No real epoch comes near it.
const preferredEpochs = 1 << 63

func (s *Scan) openDisk(dir string, preferred bool) (*Disk, error) {
	id, err := chunkstore.ReadDiskIdentity(s.fs, dir)
	if isNotExist(err) {
		return nil, ashlar.E("scan disks", ashlar.NotExist, dir, errors.New("the directory is not an Ashlar disk: it has no file named \"disk\""))
	}
	if err != nil {
		return nil, err
	}
	d := &Disk{Dir: dir, UUID: chunkstore.FormatUUID(id.UUID), cluster: id.Cluster, synced: map[ashlar.PGID]ashlar.Epoch{}}
	d.marks.dirty = map[chunkstore.Key]bool{}
	d.marks.marks(s.fs, dir)
	d.bounds, err = chunkstore.ReadDiskBounds(pebbleenv.NewEngine(catalogCache), s.fs, dir, id)
	d.NoCatalog = err != nil
	g, err := chunkstore.ReadDiskGroups(s.fs, dir, id)
	if err != nil || g.Missing {
		d.NoGroups = true
	}
	if g != nil {
		for _, r := range g.Groups {
			if d.synced[r.Config.ID] = r.LastInSync; preferred && r.LastInSync > 0 {
				d.synced[r.Config.ID] += preferredEpochs
			}
		}
		d.records = g.Groups
		s.stackDisk(d, g.Stacks)
	}
	return d, nil
}

// eachChunk calls f for the file of every chunk on a disk.
func (s *Scan) eachChunk(ctx context.Context, d *Disk, f func(name string, k chunkstore.Key)) error {
	top := path.Join(d.Dir, chunkstore.ChunksName)
	for _, g := range s.list(d, top) {
		for _, slot := range s.list(d, path.Join(top, g)) {
			for _, n := range s.list(d, path.Join(top, g, slot)) {
				if err := ctx.Err(); err != nil {
					return err
				}
				if k, ok := chunkstore.ParseChunkPath(g, slot, n); ok {
					f(path.Join(top, g, slot, n), k)
				}
			}
		}
	}
	return nil
}

// list returns the readable names in a directory of chunks, and records a failure. It ignores a stray file.
func (s *Scan) list(d *Disk, dir string) []string {
	names, err := s.fs.List(dir)
	if err != nil && !errors.Is(err, syscall.ENOTDIR) {
		d.ListErrors = append(d.ListErrors, err.Error())
	}
	return names
}

// add takes a chunk in.
func (s *Scan) add(d *Disk, name string, k chunkstore.Key, hints map[string]string) {
	f, err := s.fs.Open(name)
	if err != nil {
		d.Broken++
		return
	}
	defer f.Close()
	c, err := chunkstore.OpenChunkFile(f, name)
	if err != nil || !placedRight(k, c.Info.Key) {
		if !errors.Is(err, chunkstore.ErrUnborn) {
			d.Broken++
		}
		return
	}
	d.Chunks++
	x := &chunkReplica{disk: d, key: k, name: name, size: c.Info.ChunkSize, epoch: c.Info.ChangedEpoch, origin: c.Info.Origin, synced: d.synced[k.Group]}
	if kept, ok := hints[x.origin.Hint]; ok {
		x.origin.Hint = kept
	} else {
		hints[x.origin.Hint] = x.origin.Hint
	}
	if st, err := s.fs.Stat(name); err == nil {
		x.told = st.ModTime().UnixNano()
	}
	if x.mtime = x.origin.Mtime; x.mtime == 0 { // written since the masters told it
		x.mtime = x.told
	}
	x.lostRecords = x.findLostRecords(c)
	x.end, x.cover = c.Extent()
	id := chunkID{k.Layer, k.Index}
	s.replicas[id] = append(s.replicas[id], x)
}

// placedRight tells whether a chunk may lie where it does: it keeps the key that
// it was made with when its layer, a lower one, is merged into the one over it.
func placedRight(place, made chunkstore.Key) bool {
	return place.Group == made.Group && place.Index == made.Index && made.Layer <= place.Layer
}

// rank finds the disks that were in sync longest in each group, and puts the best replica of each chunk first.
func (s *Scan) rank() {
	best := map[ashlar.PGID]ashlar.Epoch{}
	for _, d := range s.Disks {
		for g, e := range d.synced {
			best[g] = max(best[g], e)
		}
	}
	for _, list := range s.replicas {
		for _, x := range list {
			x.current = x.synced == best[x.key.Group]
		}
		slices.SortStableFunc(list, func(a, b *chunkReplica) int {
			if a.current != b.current {
				if a.current {
					return -1
				}
				return 1
			}
			return cmp.Or(cmp.Compare(b.synced, a.synced), cmp.Compare(b.epoch, a.epoch))
		})
	}
}
