package chunkserver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var errPostponed = ashlar.E("restore lost writes", ashlar.NoSpace, "",
	errors.New("the primary's disk is full, so the placement group serves only reads and deletions; free some space on that disk"))

var errNoHeader = errors.New("the replica has no valid header for the chunk")

// postponedRecovery lets a primary serve reads and deletions while its disk has no space to restore lost
// data (I-17). The replica stays unverified, and no chunk gets new content. The other replicas therefore
// stay current, and a restart can repeat the recovery (I-16).
type postponedRecovery struct {
	t     *replica
	epoch atomic.Uint64 // in which the primary serves in this way, or 0
	// repeated says that a recovery of an earlier incarnation has not finished.
	repeated bool
	// unrescued has the wire.ChunkKey of each chunk that a rebuilt catalog lacked, and whose data did not fit.
	unrescued sync.Map
	// unexamined has the chunkListing of each ashlar.DiskID whose rescue has failed.
	unexamined sync.Map

	mu sync.Mutex
	// unfilled has the chunks whose suspect holes have data on other replicas. This disk was full, or they have failed.
	unfilled map[chunkstore.Key]holeSources
}

// holeSources are those replicas.
type holeSources map[ashlar.DiskID]holeSource

// holeSource is what a replica has reported about its chunk. Either field may be empty.
type holeSource struct {
	file    wire.LayerFile
	written []chunkstore.Region
}

func (p *postponedRecovery) init(t *replica) {
	p.t, p.unfilled = t, map[chunkstore.Key]holeSources{}
	p.repeated = ashlar.Epoch(t.d.store.Generation(t.group, lossLayer)) > t.before
}

// begin starts to serve, unless the epoch is over.
func (p *postponedRecovery) begin(e ashlar.Epoch) {
	if p.t.enter(e) == nil {
		p.epoch.Store(uint64(e))
		p.t.exit()
		p.t.notify()
	}
}

func (p *postponedRecovery) active(e ashlar.Epoch) bool { return p.epoch.Load() == uint64(e) }

// deletedLayers finds the layers of some chunks that a postponed recovery may have deleted only here. It
// finds none if the leader does not answer. A scrub then frees the chunks that are copied back.
func (p *postponedRecovery) deletedLayers(ctx context.Context, cluster repair.Cluster, keys []wire.ChunkKey) map[ashlar.LayerID]bool {
	if !p.repeated && p.epoch.Load() == 0 {
		return nil
	}
	deleted, _ := findDeletedLayers(ctx, p.t, cluster, keys)
	return deleted
}

// admits is readyLocked for a request, which may be nil. t.mu must be held.
func (p *postponedRecovery) admits(e ashlar.Epoch, request wire.Message) error {
	err := p.t.readyLocked(e)
	if err == nil || !p.active(e) || p.t.sm.Ready(e) != nil {
		return err
	}
	switch m := request.(type) {
	case *wire.Read, *wire.Runs, *wire.Sync, *wire.SyncBatch, *wire.LastLoss, *wire.DeleteLayers:
		return nil
	case *wire.CopyRange:
		return errPostponed
	case *wire.Write:
		if m.Flags&wire.WriteAllowed == 0 { // a write with a space reservation must not fail
			return errPostponed
		}
	}
	return err
}

// addSource records that a replica has data for the holes of a chunk.
func (p *postponedRecovery) addSource(ctx context.Context, e ashlar.Epoch, k chunkstore.Key, m ashlar.DiskID) error {
	theirs, err := p.fetch(ctx, e, k, m, 0, ashlar.BlockSize)
	if errors.Is(err, errNoHeader) {
		if p.t.repairer(e).SourceHeader(ctx, k, m) != nil { // reads fail until a later attempt succeeds (I-15)
			p.noteSource(k, m, holeSource{})
			return nil
		}
		theirs, err = p.fetch(ctx, e, k, m, 0, ashlar.BlockSize)
	}
	if err != nil {
		return err
	}
	p.noteSource(k, m, holeSource{file: wire.LayerFile{ChunkSize: theirs.ChunkSize, Origin: theirs.Origin}})
	return nil
}

// noteSource adds to the facts that are known about a source.
func (p *postponedRecovery) noteSource(k chunkstore.Key, m ashlar.DiskID, s holeSource) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unfilled[k] == nil {
		p.unfilled[k] = holeSources{}
	}
	if s.file.ChunkSize == 0 {
		s.file = p.unfilled[k][m].file
	}
	if s.written == nil {
		s.written = p.unfilled[k][m].written
	}
	p.unfilled[k][m] = s
}

// saveSource records a source on the disk, for a recovery after a restart (I-15). The record lists no blocks.
// It is omitted for a release that reports no torn blocks, because these would need a salvage (I-8).
func (p *postponedRecovery) saveSource(r *repair.Repairer, m ashlar.DiskID, keys ...wire.ChunkKey) {
	if r.ReportsTorn(m) {
		chunkstore.SetSource(p.t.d.store, p.t.group, m, keys...)
	}
}

// recordAnswer notes the blocks that a replica has listed, and durably saves it as their source (I-15).
func (p *postponedRecovery) recordAnswer(r *repair.Repairer, k chunkstore.Key, m ashlar.DiskID, written []chunkstore.Region) error {
	p.noteSource(k, m, holeSource{written: written})
	if chunkstore.Source(r.Store, k) == m {
		return nil
	}
	p.saveSource(r, m, wire.ChunkKey{Layer: k.Layer, Index: k.Index})
	return chunkstore.SyncSources(r.Store)
}

// keepSources saves the sources that saveSource has omitted, before clients read their data (I-15).
func (p *postponedRecovery) keepSources() error {
	store := p.t.d.store
	for _, name := range store.Suspect(p.t.group) {
		k := p.t.key(name)
		if disks := slices.Sorted(maps.Keys(p.sources(k))); disks != nil && chunkstore.Source(store, k) == 0 {
			chunkstore.KeepSource(store, k, disks[0])
		}
	}
	return chunkstore.SyncSources(store)
}

// loadSources notes the sources that an interrupted recovery has saved.
func (p *postponedRecovery) loadSources(ctx context.Context, cluster repair.Cluster) {
	t, store := p.t, p.t.d.store
	if !store.Unverified(t.group) {
		return
	}
	keys := slices.DeleteFunc(store.Suspect(t.group), func(k wire.ChunkKey) bool {
		return p.sources(t.key(k)) != nil || chunkstore.Source(store, t.key(k)) == 0
	})
	deleted := p.deletedLayers(ctx, cluster, keys)
	for _, k := range keys {
		if m := chunkstore.Source(store, t.key(k)); m != 0 && !deleted[k.Layer] && t.layers.checkNotDeleted(k.Layer) == nil {
			p.noteSource(t.key(k), m, holeSource{})
		}
	}
}

func (p *postponedRecovery) removeSource(k chunkstore.Key, m ashlar.DiskID) {
	p.mu.Lock()
	var other ashlar.DiskID
	if delete(p.unfilled[k], m); len(p.unfilled[k]) == 0 {
		delete(p.unfilled, k)
	}
	for disk := range p.unfilled[k] {
		other = max(other, disk)
	}
	if p.mu.Unlock(); chunkstore.Source(p.t.d.store, k) == m {
		chunkstore.SetSource(p.t.d.store, k.Group, other, wire.ChunkKey{Layer: k.Layer, Index: k.Index})
	}
}

func (p *postponedRecovery) sources(k chunkstore.Key) holeSources {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.unfilled[k])
}

// lacksMark reports whether a chunk is missing, and some of its extents are not suspect. The recovery must
// not create it, because the holes in those extents would read as zeros (I-15).
func (p *postponedRecovery) lacksMark(k chunkstore.Key) bool {
	store := p.t.d.store
	return chunkstore.Size(store.SuspectRanges(k)) < ashlar.ChunkSizeMax && !store.Has(k)
}

// unmarked returns the unfilled chunks that still need markMissing.
func (p *postponedRecovery) unmarked() (keys []wire.ChunkKey) {
	p.mu.Lock()
	unfilled := slices.Collect(maps.Keys(p.unfilled))
	p.mu.Unlock()
	for _, k := range unfilled {
		if !p.t.d.store.IsSuspect(k) || p.lacksMark(k) {
			keys = append(keys, wire.ChunkKey{Layer: k.Layer, Index: k.Index})
		}
	}
	sortKeys(keys)
	return keys
}

// listUnrescued returns the unrescued chunks in a fixed order, which the simulation needs.
func (p *postponedRecovery) listUnrescued() (keys []wire.ChunkKey) {
	for k := range p.unrescued.Range {
		keys = append(keys, k.(wire.ChunkKey))
	}
	sortKeys(keys)
	return keys
}

// forgetLayers keeps the recovery from recreating the chunks of deleted layers.
func (p *postponedRecovery) forgetLayers(layers []ashlar.LayerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.unfilled, func(k chunkstore.Key, _ holeSources) bool { return slices.Contains(layers, k.Layer) })
}

// affects reports whether a chunk, or one below it, has unfilled holes.
func (p *postponedRecovery) affects(k chunkstore.Key) bool {
	if p.sources(k) != nil {
		return true
	}
	below, layered := p.below(k)
	return layered && p.affects(below)
}

// affectsFrom is affects for all chunks of a layer from an index on.
func (p *postponedRecovery) affectsFrom(l ashlar.LayerID, index uint32) bool {
	p.mu.Lock()
	keys := slices.Collect(maps.Keys(p.unfilled))
	p.mu.Unlock()
	return slices.ContainsFunc(keys, func(k chunkstore.Key) bool {
		k.Layer = l
		return k.Index >= index && p.affects(k)
	})
}

func (p *postponedRecovery) below(k chunkstore.Key) (chunkstore.Key, bool) {
	s, _ := p.t.d.store.Stacked(k.Group, k.Layer)
	k.Layer = s.Parent
	return k, s.Parent != 0 && k.Index < s.Hidden
}

// fetch reads blocks of a chunk that another replica is known to have.
func (p *postponedRecovery) fetch(ctx context.Context, e ashlar.Epoch, k chunkstore.Key, m ashlar.DiskID, off, n uint32) (*wire.Blocks, error) {
	q := &wire.ReadBlocks{Disk: m, Group: k.Group, Epoch: e, Chunk: wire.ChunkKey{Layer: k.Layer, Index: k.Index}, Off: off, Len: n}
	theirs := new(wire.Blocks)
	if err := p.t.peer(m, e).call(ctx, q, theirs); err != nil || theirs.ChunkSize == 0 {
		return nil, ashlar.E("read from another replica", ashlar.NotReady, k.String(), cmp.Or(err, errNoHeader))
	}
	return theirs, chunkstore.CheckBlocks(k, theirs.List)
}

// read is Repairer.ReadUnrepaired that also returns the data of unfilled holes.
func (p *postponedRecovery) read(ctx context.Context, r *repair.Repairer, k chunkstore.Key, off uint32, dst []byte) error {
	if !p.active(r.Epoch) || !p.affects(k) {
		return r.ReadUnrepaired(ctx, k, off, dst)
	}
	list, err := p.filled(ctx, r.Epoch, k, off, uint32(len(dst)))
	below, layered := p.below(k)
	clear(dst)
	for i := 0; i < len(list) && err == nil; i++ {
		switch at, b := i*ashlar.BlockSize, &list[i]; {
		case b.State == chunkstore.Lost:
			err = errPostponed
		case b.State == chunkstore.Data:
			copy(dst[at:], b.Data)
		case b.State == chunkstore.Absent && layered:
			err = p.read(ctx, r, below, off+uint32(at), dst[at:][:ashlar.BlockSize])
		}
	}
	return err
}

// filled returns blocks as they will be once the holes are filled. It fails if the recovery could
// still choose another version (I-8).
func (p *postponedRecovery) filled(ctx context.Context, e ashlar.Epoch, k chunkstore.Key, off, n uint32) ([]wire.Block, error) {
	sources := p.sources(k) // first, because the recovery may fill the holes meanwhile
	own, err := p.t.d.store.Inspect(k, off, n)
	if err != nil {
		return nil, err
	}
	isHole := func(b wire.Block) bool { return b.State == chunkstore.Absent && b.Is(wire.BlockSuspect) }
	if sources == nil || !slices.ContainsFunc(own.List, isHole) {
		return own.List, nil
	}
	if len(p.t.others(e, ashlar.Offline)) > 0 {
		return nil, errPostponed
	}
	list := slices.Clone(own.List)
	for _, m := range slices.Sorted(maps.Keys(sources)) {
		theirs, err := p.fetch(ctx, e, k, m, off, n)
		if err != nil {
			return nil, err
		}
		for i, b := range theirs.List[:min(len(theirs.List), len(list))] {
			switch {
			case !isHole(own.List[i]) || b.State == chunkstore.Absent:
			case list[i].State == chunkstore.Absent:
				list[i] = b
			case list[i].State != b.State || !bytes.Equal(list[i].Data, b.Data):
				return nil, errPostponed
			}
		}
	}
	return list, nil
}

// recordUnfilled records the holes of a chunk as unresolved if none of their sources has answered. They
// would otherwise read as zeros after the recovery (I-15).
func (p *postponedRecovery) recordUnfilled(ctx context.Context, r *repair.Repairer, k chunkstore.Key, answered []ashlar.DiskID) error {
	sources := p.sources(k)
	disks := slices.Sorted(maps.Keys(sources))
	if disks == nil || p.lacksMark(k) || slices.ContainsFunc(disks, func(m ashlar.DiskID) bool { return slices.Contains(answered, m) }) {
		return nil
	}
	for _, m := range disks {
		holes, hidden, err := suspectHoles(ctx, r, k)
		if err != nil {
			return err
		}
		if written := sources[m].written; written != nil {
			holes, hidden = intersect(holes, written), intersect(hidden, written)
		}
		if err = r.RecordUnfilled(ctx, k, disks, sources[m].file, holes); ashlar.KindOf(err) == ashlar.Corrupt {
			err = chunkstore.MarkUndecided(r.Store, k, holes, r.Before, disks)
		}
		if err := cmp.Or(err, chunkstore.MarkUndecided(r.Store, k, hidden, r.Before, disks)); err != nil {
			return err
		}
		if err := r.Store.SyncLayer(k.Group, k.Layer); err != nil { // the cancellation must not be durable first
			return err
		}
		p.removeSource(k, m)
	}
	return nil
}
