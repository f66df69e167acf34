package importer

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// namesPage is the number of names that one lookup in the old catalog returns.
const namesPage = 256

// group imports one placement group.
type group struct {
	*Disk
	id   ashlar.PGID
	old  *oldstore.Group
	disk replica.Disk // has only what is imported
	// stacks is set by open.
	stacks stacks
	// done says that everything is imported.
	done atomic.Bool
	// trustsCatalog says that the catalog was trusted at the opening.
	trustsCatalog atomic.Bool

	// mu is held during the import of a layer or a chunk, and guards the rest.
	mu     sync.Mutex
	opened bool
	progress
	// unpurged has the deleted ranges whose files may still exist. Each reaches to the end of its layer.
	unpurged []place
	// early has the layers that Import has begun, with their next chunk.
	early map[ashlar.LayerID]uint64
}

func newGroup(d *Disk, id ashlar.PGID) *group {
	return &group{Disk: d, id: id, old: d.Old.Groups[id], disk: replica.InStore(d.Store, id), early: map[ashlar.LayerID]uint64{}}
}

// open loads the group's progress, and starts the import if that has not happened.
func (g *group) open() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened {
		return nil
	}
	g.progress, g.stacks, g.unpurged = newProgress(), newStacks(g.old), nil
	values, err := g.disk.Values()
	for name, value := range values {
		if err == nil {
			err = g.apply(replica.Value{Name: name, Value: value})
		}
	}
	for id, from := range g.layers {
		if from != noChunk {
			g.unpurged = append(g.unpurged, place{id, from})
		}
	}
	if slices.SortFunc(g.unpurged, place.compare); err == nil && !g.started {
		err = g.start()
	}
	if err == nil && g.cursor != end && g.catalog == catalogTrusted && g.Old.MayLackChunks(g.id) {
		err = g.commit(replica.Edit{Values: []replica.Value{catalogValue(catalogLost)}}, nil)
	}
	g.opened = err == nil
	g.done.Store(g.cursor == end)
	g.trustsCatalog.Store(g.catalog == catalogTrusted)
	return err
}

// checkCatalog follows each lookup in the old catalog. If that has failed since the opening, a lost file would
// read as a hole (I-15). All further lookups then fail, and the replica is incomplete at the next start.
func (g *group) checkCatalog() error {
	if !g.trustsCatalog.Load() || g.done.Load() || !g.Old.MayLackChunks(g.id) {
		return nil
	}
	cause := errors.New("its catalog has failed during the conversion; restart the node")
	return ashlar.E("import", ashlar.IO, g.Dir, errors.Join(cause, g.commitDurably(replica.Edit{Values: []replica.Value{catalogValue(catalogLost)}}.Txn(g.id))))
}

// start imports the doubtful chunks, because their unsynced data may not survive a reboot. It then stores the replica's state.
func (g *group) start() error {
	lastInSync, base := g.epochs()
	_, known, err := g.Old.Changes(g.id, lastInSync, math.MaxInt)
	if err != nil {
		return err
	}
	// The change list has the doubtful chunks after any mark that the replica can get.
	best := protocol.ImportedState(base, lastInSync, true)
	for _, k := range g.old.Doubtful {
		c := place{k.Layer, uint64(k.Index)}
		if err := g.commit(replica.Edit{Values: []replica.Value{doubtfulValue(c)}}, nil); err != nil {
			return err
		}
		if err := g.importChunk(c, best.ListAt(extent.Version{})); err != nil {
			return err
		}
	}
	catalog := catalogTrusted
	if g.Old.MayLackChunks(g.id) {
		catalog = catalogUntrusted
	}
	s := protocol.ImportedState(base, lastInSync, known && !g.old.Unclean && catalog == catalogTrusted)
	if s.Loss, s.Life, s.InSync = g.old.Loss, g.Store.Life(), g.inSync(lastInSync, catalog); g.old.Unclean {
		s.Life = protocol.LostLife
	}
	if err := g.commit(replica.Edit{Values: append(replica.ImportedValues(s, g.results()), catalogValue(catalog), cursorValue(place{}))}, nil); err != nil {
		return err
	}
	return g.disk.Sync()
}

// epochs returns the replica's last in-sync epoch, and a new base.
func (g *group) epochs() (ashlar.Epoch, protocol.Base) {
	base := protocol.Base{Nonce: g.Random(), Epoch: g.old.LastInSync}
	switch {
	case g.old.Adopted == 0: // it was replaced, and an accepted loss may have taken the group back since
		return 0, protocol.Base{Nonce: base.Nonce}
	case g.wasSyncing(): // it can have joined without recording that
		base.Epoch = g.old.Adopted
	}
	return g.old.LastInSync, base
}

func (g *group) wasSyncing() bool {
	i := g.old.Config.Index(g.ID)
	return i >= 0 && g.old.Config.Members[i].State == ashlar.Syncing
}

// inSync returns the replicas that may have been in sync with this one. Without a catalog, any replica can show a loss.
func (g *group) inSync(lastInSync ashlar.Epoch, catalog catalogState) (disks []ashlar.DiskID) {
	for _, m := range g.old.Config.Members {
		if m.State == ashlar.InSync || g.old.Config.Epoch != lastInSync || catalog != catalogTrusted {
			disks = append(disks, m.Disk)
		}
	}
	return disks
}

// results returns what the disk knows about the writes that clients may repeat (I-7).
func (g *group) results() *protocol.Results {
	results := new(protocol.Results)
	for session, seq := range g.Old.Horizons {
		results.Forget(session, seq)
	}
	for _, w := range g.old.Writes {
		switch {
		case w.Session == 0:
		case w.Applied:
			results.Import(w.Session, w.Seq, protocol.Applied)
		default:
			results.Import(w.Session, w.Seq, protocol.Unknown)
		}
	}
	return results
}

// commit commits an edit with the further changes that add makes, and notes its values. g.mu must be held.
func (g *group) commit(e replica.Edit, add func(*store.Txn)) error {
	t := e.Txn(g.id)
	if t.Claim = store.Imported; add != nil {
		add(t)
	}
	err := g.Store.Commit(t)
	for _, v := range e.Values {
		if err == nil {
			err = g.apply(v)
		}
	}
	return err
}

func (g *group) key(c place) oldstore.Key {
	return oldstore.Key{Group: g.id, Layer: c.layer, Index: uint32(c.index)}
}

// names returns up to limit old chunks in [from, to).
func (g *group) names(from, to place, limit int) (chunks []place, err error) {
	if from.compare(to) >= 0 {
		return nil, nil
	}
	if from.index == noChunk {
		from = place{layer: from.layer + 1}
	}
	keys, err := g.Old.Chunks(g.key(from), limit)
	for _, k := range keys {
		if c := (place{k.Layer, uint64(k.Index)}); c.compare(to) < 0 {
			chunks = append(chunks, c)
		}
	}
	return chunks, cmp.Or(err, g.checkCatalog())
}

// eachName calls f for all old chunks in [from, to).
func (g *group) eachName(from, to place, f func(place) error) error {
	for {
		chunks, err := g.names(from, to, namesPage)
		for _, c := range chunks {
			if err == nil {
				err = f(c)
			}
		}
		if err != nil || len(chunks) < namesPage {
			return err
		}
		from = chunks[namesPage-1].next()
	}
}

func (p place) next() place { return place{p.layer, p.index + 1} }

// locked calls f with g.mu held, unless everything is imported.
func (g *group) locked(f func() error) error {
	if g.done.Load() {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done.Load() {
		return nil
	}
	return f()
}

func (g *group) needLayer(id ashlar.LayerID) error {
	return g.locked(func() error { return g.importLayer(id) })
}

func (g *group) needChunk(c place) error {
	return g.locked(func() error { return g.importChunk(c, extent.Version{}) })
}

// need imports a layer, and its chunks in a span.
func (g *group) need(span extent.Span) error {
	from, to := chunksOf(span)
	if from.next() == to {
		return g.needChunk(from)
	}
	if err := g.needLayer(span.Layer); err != nil || g.done.Load() {
		return err
	}
	return g.eachName(from, to, g.needChunk)
}

// chunksOf returns the range of chunks that a span touches.
func chunksOf(span extent.Span) (from, to place) {
	return place{span.Layer, span.Start / ashlar.ChunkSizeMax}, place{span.Layer, (span.End + ashlar.ChunkSizeMax - 1) / ashlar.ChunkSizeMax}
}
