package chunkserver

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// resyncTarget is the side of a replica that receives copies from the primary. t.mu guards its fields.
type resyncTarget struct {
	t *replica

	pass        uint64 // of the last attempt
	passEpoch   ashlar.Epoch
	copying     int              // changes in progress
	unsynced    int              // bytes that were received since the last sync began
	syncing     chan struct{}    // is closed when that sync ends; nil if none is running
	lacking     []wire.ObjectGen // the primary's higher generations, which are recorded at the end
	resumePoint resumePoint

	// copies counts the received copies. syncedCopies is its value before the last sync that a removal has completed.
	copies, syncedCopies atomic.Uint64
	// deferred has the generations of applied truncations that only finish may record.
	deferred   map[ashlar.LayerID]ashlar.Generation
	finishedIn ashlar.Epoch
}

// catchup stores the primary's write results. In a resync it also takes layer records, and adds to rep the
// data that this replica needs besides the changed chunks.
func (x *resyncTarget) catchup(ctx context.Context, m *wire.Catchup, rep *wire.CatchupReply) (err error) {
	t := x.t
	if m.Pass != 0 {
		if err := x.beginPass(ctx, m.Epoch, m.Pass); err != nil {
			return err
		}
		// Partial block writes need the stack records from now on. The lower layer may still be
		// incomplete, so the primary resends such blocks (resync_resend.go).
		if err := t.d.store.SetStacks(m.Group, m.Stacks); err != nil {
			return err
		}
		rep.Layers, rep.Known, rep.Mark = x.missedTruncations(m.Gens)
		if rep.Whole, err = t.d.store.Unborn(m.Group); err != nil {
			return err
		}
		unexplained, err := t.d.store.Unexplained(m.Group)
		if err != nil {
			return err
		}
		rep.Whole = slices.Concat(rep.Whole, unexplained, t.d.store.Incomplete(m.Group))
		for _, c := range t.d.store.Unresolved().In(m.Group) { // Incomplete forgets recreated files at a restart (I-11)
			rep.Whole = append(rep.Whole, c.ChunkKey)
		}
	}
	t.step(nil, func(g *replication.Group) {
		rep.Ranges = g.Flying()
		err = g.Resolve(m.Epoch, m.Inflight, m.Horizons)
	})
	rec, _ := t.d.store.Group(m.Group)
	rep.Since = rec.LastInSync
	x.addSuspects(rep)
	if len(rep.Whole) > wire.ChunkListMax { // too many to name: everything
		rep.Since, rep.Whole = 0, nil
	}
	return err
}

// finish records the end of a resync, after the received data was synced.
func (x *resyncTarget) finish(e ashlar.Epoch) error {
	t := x.t
	t.mu.Lock()
	gens := slices.Clone(x.lacking)
	for _, l := range slices.Sorted(maps.Keys(x.deferred)) {
		gens = append(gens, wire.ObjectGen{Layer: l, Gen: x.deferred[l]})
	}
	x.finishedIn = e
	t.mu.Unlock()
	err := t.d.store.SetGenerations(t.group, gens)
	if err != nil {
		return err
	}
	t.step(nil, func(g *replication.Group) { err = g.Caught(e) })
	if err != nil {
		return err
	}
	for _, ck := range t.d.store.Suspect(t.group) {
		if err := unlessDamage(t.d.store.ClearSuspect(t.key(ck))); err != nil {
			return err
		}
	}
	if err := t.d.store.SetVerified(t.group); err != nil {
		return err
	}
	t.powerLoss.recovery.Store(0)
	t.d.store.ConfirmInventory(t.group)
	x.advanceResumePoint(e, lastChunk, 0)
	t.mu.Lock()
	t.recovered, x.deferred = true, nil
	t.mu.Unlock()
	return nil
}

// generationFor returns the generation to record after a truncation or a freeze, and whether a later one
// has superseded it. A syncing member that has missed a generation keeps its own until finish. Otherwise a
// rescue would take the data of the missed truncation for a loss on the primary (I-10).
func (x *resyncTarget) generationFor(m *wire.Cut) (gen ashlar.Generation, superseded bool) {
	t := x.t
	t.mu.Lock()
	defer t.mu.Unlock()
	own, cfg := t.d.store.Generation(m.Group, m.Layer), t.sm.Config()
	if max(own, x.deferred[m.Layer]) > m.Gen {
		return own, true
	}
	if at := cfg.Index(t.d.number()); m.Gen <= own+1 || at < 0 || cfg.Members[at].State != ashlar.Syncing || x.finishedIn == m.Epoch {
		return m.Gen, false
	}
	return own, false
}

// recordGeneration records the generation of a completed truncation or freeze, now or in finish.
func (x *resyncTarget) recordGeneration(m *wire.Cut, deferred bool) error {
	x.t.mu.Lock()
	if deferred = deferred && x.finishedIn != m.Epoch; deferred {
		if x.deferred == nil {
			x.deferred = map[ashlar.LayerID]ashlar.Generation{}
		}
		x.deferred[m.Layer] = max(x.deferred[m.Layer], m.Gen)
	}
	if x.t.mu.Unlock(); deferred {
		return nil
	}
	return x.t.d.store.SetGeneration(m.Group, m.Layer, m.Gen)
}

// beginPass refuses earlier attempts from now on, and waits for their changes to end.
func (x *resyncTarget) beginPass(ctx context.Context, e ashlar.Epoch, pass uint64) error {
	x.t.mu.Lock()
	if x.passEpoch == e && pass < x.pass {
		x.t.mu.Unlock()
		return ashlar.WrongEpoch
	}
	if x.passEpoch != e || x.pass != pass {
		x.lacking = nil
		x.resumePoint.remember()
	}
	x.passEpoch, x.pass = e, pass
	x.t.mu.Unlock()
	for {
		x.t.mu.Lock()
		busy := x.copying > 0 || x.t.sm.Busy()
		x.t.mu.Unlock()
		if !busy {
			return nil
		}
		x.t.l.s.sleep(ctx, retryMin)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// inPass runs a change that belongs to a resync; one of an earlier attempt,
// which the primary gave up, is refused.
func (x *resyncTarget) inPass(e ashlar.Epoch, pass uint64, f func() error) error {
	return x.t.guarded(e, func() error {
		x.t.mu.Lock()
		if pass != 0 && (x.passEpoch != e || x.pass != pass) {
			x.t.mu.Unlock()
			return ashlar.WrongEpoch
		}
		x.copying++
		x.t.mu.Unlock()
		defer func() {
			x.t.mu.Lock()
			x.copying--
			x.t.mu.Unlock()
		}()
		return f()
	})
}

// missedTruncations returns the layers whose generation is lower here. They must be copied completely,
// and finish then records their generations. known are the layers that already had the higher generation
// when the resume point was set.
func (x *resyncTarget) missedTruncations(gens []wire.ObjectGen) (layers, known []ashlar.LayerID, m wire.CatchupMark) {
	x.t.mu.Lock()
	defer x.t.mu.Unlock()
	for _, o := range gens {
		own := x.t.d.store.Generation(x.t.group, o.Layer)
		if o.Gen <= own {
			continue
		}
		x.lacking = append(x.lacking, o)
		if o.Gen == own+1 && x.t.d.store.HasOver(x.t.group, o.Layer) {
			continue // only its freeze was missed, which changes no data
		}
		layers = append(layers, o.Layer)
		if x.resumePoint.knew[o.Layer] == o.Gen {
			known = append(known, o.Layer)
		}
	}
	return layers, known, x.resumePoint.CatchupMark
}

// forgetLayers keeps the end of the resync from recording the generations of deleted layers.
func (x *resyncTarget) forgetLayers(layers []ashlar.LayerID) {
	x.t.mu.Lock()
	defer x.t.mu.Unlock()
	x.lacking = slices.DeleteFunc(slices.Clone(x.lacking), func(o wire.ObjectGen) bool {
		return o.Gen != wire.GenerationMerged && slices.Contains(layers, o.Layer)
	})
}

// addSuspects asks for the data that a power loss may have damaged. A marked extent is named like a
// write in flight that has no session.
func (x *resyncTarget) addSuspects(rep *wire.CatchupReply) {
	store := x.t.d.store
	for _, k := range store.Suspect(x.t.group) {
		extents := store.SuspectRanges(x.t.key(k))
		if !store.Unverified(x.t.group) || chunkstore.Size(extents) >= store.DataSize(x.t.key(k)) || len(rep.Ranges)+len(extents) > wire.InflightMax {
			rep.Whole = append(rep.Whole, k)
			continue
		}
		for _, r := range extents {
			rep.Ranges = append(rep.Ranges, wire.Inflight{Layer: k.Layer, Chunk: k.Index, Off: r.Off, Len: r.Len})
		}
	}
}

// storeCopy carries out a Copy.
func (x *resyncTarget) storeCopy(m *wire.Copy) error {
	k := chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk}
	switch {
	case len(m.States) == 0 && !m.Replace:
		return x.t.d.store.SetOrigin(k, &m.Origin)
	case m.ChunkSize == 0 && !m.Replace:
		return x.receive(m, func() error { return x.t.d.store.MarkUnreadable(k, m.Epoch, m.ContentEpoch()) })
	case m.Replace:
		x.undoWrites(m, chunkstore.Region{Len: ashlar.ChunkSizeMax})
	default:
		x.undoWrites(m, chunkstore.Region{Off: m.Off, Len: uint32(len(m.States)) * ashlar.BlockSize})
	}
	return x.receive(m, func() error { return x.t.d.store.Import(k, m, m.Epoch) })
}

// storeBlocks carries out a StoreBlocks. It replaces an unreadable page of records that no
// repair can restore (I-17). It cannot skip the page, because outdated records may become readable again (I-15).
func (x *resyncTarget) storeBlocks(m *wire.StoreBlocks) error {
	k, store := x.t.key(m.Chunk), x.t.d.store
	head := &wire.Copy{Epoch: m.Epoch, Pass: m.Pass, Layer: k.Layer, Chunk: k.Index, Done: m.Done, ChunkSize: m.Blocks.ChunkSize, Origin: m.Blocks.Origin}
	if !m.Moved {
		x.undoWrites(head, chunkstore.Region{Off: m.Blocks.Off, Len: uint32(len(m.Blocks.List)) * ashlar.BlockSize})
	}
	var cause error
	err := x.receive(head, func() error { cause = store.Store(k, &m.Blocks, m.Moved, m.Epoch); return cause })
	if m.Moved || ashlar.KindOf(err) != ashlar.Corrupt || damage(cause) == nil {
		return err
	}
	if m.Pass == 0 { // a new epoch may be waiting. Unlike a resync, it has not given the error time to pass.
		return changeOverBadSectors(x.t, x.t.repairer(m.Epoch), func() error { return store.Store(k, &m.Blocks, false, m.Epoch) })
	}
	return x.receive(head, func() error { return chunkstore.StoreOverBadSectors(store, k, &m.Blocks, m.Epoch) })
}

// undoWrites precedes a copy with which a new primary may undo the unfinished writes of earlier epochs. If that primary
// fails before it has sent its results, this replica must not acknowledge their retries without their data (I-5).
func (x *resyncTarget) undoWrites(m *wire.Copy, r chunkstore.Region) {
	if m.Pass == 0 {
		x.t.d.store.Inflight().UndoBefore(x.t.key(wire.ChunkKey{Layer: m.Layer, Index: m.Chunk}), r, m.Epoch)
	}
}

// receive stores blocks from the primary, and notes the progress of a resynchronization.
func (x *resyncTarget) receive(m *wire.Copy, store func() error) error {
	at := wire.ChunkKey{Layer: m.Layer, Index: m.Chunk}
	if m.Pass != 0 {
		err := x.announceChange(m.Epoch)
		if err == nil && !m.Replace && m.ChunkSize != 0 {
			err = x.checkHeader(x.t.key(at), m)
		}
		if err != nil {
			return err
		}
	}
	err := x.t.withRepair(x.t.localJob(m.Epoch), m.Epoch, store)
	if err == nil && m.Pass != 0 {
		x.advanceResumePoint(m.Epoch, at, m.Done)
		x.received(len(m.Data))
		_ = x.t.d.store.Unresolved().Resolved(x.t.key(at)) // a chunk that stays listed is examined again
	}
	return err
}

// checkHeader refuses, once, a part of a chunk whose header is damaged here: the
// resync then copies all of it, also what did not change.
func (x *resyncTarget) checkHeader(k chunkstore.Key, m *wire.Copy) error {
	info, ok, err := x.t.d.store.Info(k)
	if err != nil || !ok || !info.Damaged {
		return err
	}
	// The new header hides the loss, so the next resync needs a record of it (I-11). RestoreHeader alone would
	// list the chunk only after a restart.
	if err := x.t.d.store.Unresolved().Add(k, nil); err != nil {
		return err
	}
	if err := x.t.d.store.RestoreHeader(k, m.ChunkSize, m.Origin, m.Epoch); err != nil {
		return err
	}
	x.rewindResumePoint(wire.ChunkKey{Layer: k.Layer, Index: k.Index})
	return ashlar.E("copy", ashlar.Corrupt, k.String(), errors.New("the chunk header on this replica was damaged, so the whole chunk must be copied"))
}

// received counts a copy, and starts a background sync when one is due.
func (x *resyncTarget) received(n int) {
	x.copies.Add(1)
	x.t.mu.Lock()
	x.unsynced += n
	due := x.unsynced >= syncEvery
	x.t.mu.Unlock()
	if due {
		x.syncReceived()
	}
}

// syncReceived starts a sync of the group unless one is running. The channel is closed when it ends.
func (x *resyncTarget) syncReceived() <-chan struct{} {
	x.t.mu.Lock()
	done, running := x.syncing, x.syncing != nil
	if !running {
		done = make(chan struct{})
		x.unsynced, x.syncing = 0, done
	}
	x.t.mu.Unlock()
	end := func() {
		x.t.mu.Lock()
		x.syncing = nil
		x.t.mu.Unlock()
		close(done)
	}
	sync := func() {
		_ = x.t.d.store.SyncMany(x.t.group) // an error has lost the disk
		end()
	}
	if !running && !x.t.l.spawn(sync) {
		end()
	}
	return done
}

// removeChunks durably removes chunks that the primary does not have.
func (x *resyncTarget) removeChunks(e ashlar.Epoch, keys []wire.ChunkKey) error {
	if len(keys) == 0 {
		return nil
	}
	if err := x.announceChange(e); err != nil {
		return err
	}
	for _, k := range keys { // a full disk needs the removal to continue (I-17)
		if err := chunkstore.KeepRemainsOf(x.t.d.store, x.t.key(k)); unlessDamage(err) != nil && ashlar.KindOf(err) != ashlar.NoSpace {
			return err
		}
	}
	if n := x.copies.Load(); n != x.syncedCopies.Load() { // the copies that replace these chunks must be durable first (I-16)
		if err := x.t.d.store.SyncMany(x.t.group); err != nil {
			return err
		}
		x.syncedCopies.Store(n)
	}
	return x.t.d.store.DeleteChunks(x.t.group, keys)
}

// announceChange returns when a resync may modify this replica. An interrupted resync
// can leave half a merge, so the replica must stop counting as up to date.
func (x *resyncTarget) announceChange(e ashlar.Epoch) error {
	return x.t.announce(x.t.localJob(e), e)
}

// advanceResumePoint moves the resume point forwards. The point stays while an attempt updates chunks
// that an earlier epoch has copied.
func (x *resyncTarget) advanceResumePoint(e ashlar.Epoch, at wire.ChunkKey, off uint32) {
	x.t.mu.Lock()
	defer x.t.mu.Unlock()
	m := &x.resumePoint
	if m.Epoch != 0 && (keyLess(at, m.At) || at == m.At && off < m.Off) {
		return
	}
	m.CatchupMark = wire.CatchupMark{Epoch: e, At: at, Off: off}
	m.gens = x.lacking
}

// rewindResumePoint moves the resume point back to the start of a chunk.
func (x *resyncTarget) rewindResumePoint(at wire.ChunkKey) {
	x.t.mu.Lock()
	defer x.t.mu.Unlock()
	if m := &x.resumePoint; m.Epoch != 0 && !keyLess(m.At, at) {
		m.At, m.Off = at, 0
	}
}
