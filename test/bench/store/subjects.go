package main

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	chunkSize = ashlar.ChunkSizeImage
	groups    = 8
	// engineCache is one disk's share of a node's cache for Pebble.
	engineCache = 32 << 20
	// A chunkserver copies mergeChunks or about mergeUnit bytes in one step of a merge.
	mergeChunks = 8
	mergeUnit   = 4 << 20
)

// place is an offset in a file or image. Its chunks are assigned to the groups in turn.
type place struct {
	layer  ashlar.LayerID
	offset uint64
	// shift selects the group of the first chunk.
	shift uint64
}

func (p place) chunk() uint32      { return uint32(p.offset / chunkSize) }
func (p place) group() ashlar.PGID { return ashlar.PGID((p.offset/chunkSize+p.shift)%groups + 1) }

// subject is a chunk store.
type subject interface {
	write(p place, data []byte, crcs []uint32, op uint64) error
	sync(p place) error
	read(p place, dst []byte) error
	// freeze puts a child over a layer of a group.
	freeze(g ashlar.PGID, layer, child ashlar.LayerID) error
	// merge durably joins a frozen layer and its parent, as the deletion of a snapshot does.
	merge(g ashlar.PGID, lower, upper ashlar.LayerID) error
	// settle does all work that the store has put off.
	settle() error
	close() error
}

// disk is where a subject lives.
type disk struct {
	fs         vfs.FS
	dir        string
	rotational bool
	// smallCaches shrinks the caches of the process, so that little data stands for a large disk.
	smallCaches bool
}

func (d disk) engine() *pebbleenv.Engine {
	if d.smallCaches {
		return pebbleenv.NewEngine(2 << 20)
	}
	return pebbleenv.NewEngine(engineCache)
}

// subjects opens each kind of store, and first creates it if asked.
var subjects = map[string]func(d disk, create bool) (subject, error){"old": openOld, "new": openNew}

type oldStore struct{ *chunkstore.Disk }

func openOld(d disk, create bool) (subject, error) {
	c := chunkstore.Config{FS: d.fs, Dir: d.dir, Cluster: ashlar.ClusterID{1}, BootID: "boot", Reserve: 1, Engine: d.engine()}
	if c.Descriptors = chunkstore.NewDescriptorPool(16384); d.smallCaches {
		c.Descriptors = chunkstore.NewDescriptorPool(64)
	}
	if create {
		if err := chunkstore.Format(c.FS, c.Dir, c.Cluster); err != nil {
			return nil, err
		}
	}
	s, err := chunkstore.Open(c)
	if err != nil {
		return nil, err
	}
	s.EnableDigests()
	s.UseFastDigests()
	s.RecordTruncations()
	s.RecordBlockMaps()
	for g := ashlar.PGID(1); g <= groups && create; g++ {
		err = cmp.Or(err, s.SetGroup(chunkstore.GroupRecord{Config: ashlar.Group{ID: g, Epoch: 1}, LastInSync: 1, Adopted: 1}))
	}
	return oldStore{s}, err
}

func (p place) key() chunkstore.Key {
	return chunkstore.Key{Group: p.group(), Layer: p.layer, Index: p.chunk()}
}

const origin = "volume:/projects/ashlar/internal/chunkserver/store/checkpoint.go"

func (s oldStore) write(p place, data []byte, crcs []uint32, _ uint64) error {
	return s.Write(p.key(), &chunkstore.Write{
		Off: uint32(p.offset % chunkSize), Len: uint32(len(data)), Data: data, Sums: crcs, Verified: true,
		ChunkSize: chunkSize, Origin: wire.Origin{Owner: 7, Hint: origin}, Epoch: 1,
	})
}

func (s oldStore) sync(p place) error { return s.SyncLayer(p.group(), p.layer) }

func (s oldStore) read(p place, dst []byte) error {
	_, _, err := s.Read(p.key(), uint32(p.offset%chunkSize), uint32(len(dst)), dst)
	return err
}

func (s oldStore) freeze(g ashlar.PGID, layer, child ashlar.LayerID) error {
	return s.Freeze(g, layer, 1, []ashlar.LayerID{child})
}

func (s oldStore) merge(g ashlar.PGID, lower, upper ashlar.LayerID) error {
	m := &chunkstore.Merger{Disk: s.Disk, Group: g, Lower: lower, Upper: upper, Epoch: 1}
	err := errors.Join(m.Begin(), m.Trim(s.Generation(g, lower), time.Hour), m.Unhide())
	for from, to := wire.LayerOffset(0), wire.LayerOffset(0); err == nil && from != wire.LayerEnd; from = to {
		if to, _, err = m.Plan(from, mergeChunks, mergeUnit); err == nil {
			err = errors.Join(m.Copy(from, to), s.SyncLayer(g, lower), m.Release(wire.OffsetIn(from.Chunk(), 0), wire.OffsetIn(to.Chunk(), 0)))
		}
	}
	return cmp.Or(err, m.Relink())
}

func (s oldStore) settle() (err error) {
	for g := range ashlar.PGID(groups) {
		err = cmp.Or(err, s.SyncGroup(g+1))
	}
	return err
}

func (s oldStore) close() error { return s.Close() }

type newStore struct {
	*store.Store
	clock *skippingClock
}

// skippingClock can jump ahead, so that the work which waits for an interval becomes due.
type skippingClock struct {
	clock.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

func openNew(d disk, create bool) (subject, error) {
	clk := &skippingClock{Clock: clock.Real}
	c := store.Config{FS: d.fs, Dir: d.dir, Engine: d.engine(), Rotational: d.rotational, Clock: clk}
	// The disks are small, but the sizes are those of a real one.
	c.Sizes = store.Sizes{Journal: 160 << 20, Reserve: 64 << 20, Ballast: 4 << 20, Segment: 256 << 20}
	if d.smallCaches {
		c.Sizes.Cache, c.Sizes.Journal, c.Sizes.Segment = 1<<20, 64<<20, 32<<20
	}
	if create {
		if err := errors.Join(vfs.MakeDir(d.fs, d.dir), store.Create(c)); err != nil {
			return nil, err
		}
	}
	s, err := store.Open(c)
	return newStore{s, clk}, err
}

func (p place) position() uint64 { return extent.Position(p.chunk(), uint32(p.offset%chunkSize)) }

func version(op uint64) extent.Version {
	return extent.Version{Epoch: 1, Nonce: 0x9e3779b97f4a7c15, Op: op}
}

func (s newStore) write(p place, data []byte, crcs []uint32, op uint64) error {
	t := &store.Txn{Group: p.group(), Mark: version(op)}
	// A replica looks up the layer's generation before each write.
	_, ok, err := s.Layer(t.Group, p.layer)
	if !ok {
		t.SetLayer(p.layer, index.Record{Version: t.Mark, Attributes: origin})
	}
	t.Write(p.layer, p.position(), data, crcs, t.Mark)
	return cmp.Or(err, s.Commit(t))
}

func (s newStore) sync(p place) error { return s.Sync(p.group()) }

func (s newStore) read(p place, dst []byte) error {
	_, err := s.Read(p.group(), p.layer, p.position(), dst, nil)
	return err
}

func (s newStore) freeze(g ashlar.PGID, layer, child ashlar.LayerID) error {
	r, _, err := s.Layer(g, layer)
	t := &store.Txn{Group: g}
	t.SetLayer(layer, r)
	t.SetLayer(child, index.Record{Parent: layer})
	return errors.Join(err, s.Commit(t), s.Sync(g))
}

func (s newStore) merge(g ashlar.PGID, lower, upper ashlar.LayerID) error {
	t := &store.Txn{Group: g}
	t.Merge(lower, upper, upper, version(1))
	return errors.Join(s.Commit(t), s.Sync(g))
}

func (s newStore) settle() error {
	err := s.Checkpoint()
	s.clock.skipped.Add(int64(time.Hour))
	for worked := true; worked && err == nil; {
		worked, err = s.Step()
	}
	return err
}

func (s newStore) close() error { return s.Close() }
