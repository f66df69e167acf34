package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// mergeUnit is how much of a chunk is filled at a time. Writes to that range wait meanwhile.
const mergeUnit = 1 << 20

// upwardMerge moves a frozen layer into its only child.
type upwardMerge struct{ *merger }

func (s *Server) handleMerge(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Merge)
	apply := func(t *replica) error {
		return t.merger.despiteDamage(m.Epoch, func() error { return upwardMerge{&t.merger}.apply(m) })
	}
	return s.runCommand(ctx, command{m, m.Disk, m.Group, m.Epoch, m.Term}, apply, func(ctx context.Context, t *replica) (wire.Message, error) {
		return upwardMerge{&t.merger}.run(ctx, m)
	})
}

// run has all replicas make steps for about mergeTime.
func (u upwardMerge) run(ctx context.Context, m *wire.Merge) (wire.Message, error) {
	if err := u.admit(m.Epoch, m.Layer); err != nil {
		return nil, err
	}
	if err := u.closeLower(ctx, m); err != nil {
		return nil, err
	}
	at := &wire.MergeReply{Chunk: m.Chunk, Off: m.Off}
	defer u.t.renewal.merging(m.Epoch, at)()
	return u.repeat(ctx, at, func() (uint64, error) {
		if err := u.repairAhead(ctx, m, at); err != nil {
			return 0, err
		}
		step, err := u.advance(ctx, m, at)
		if err != nil {
			return 0, err
		}
		*at = step.next
		return uint64(step.bytes), u.checkExists(m.Into)
	})
}

// onAll makes one step on every replica.
func (u upwardMerge) onAll(ctx context.Context, m *wire.Merge) error {
	t := u.t
	remote := func(d ashlar.DiskID) wire.Message {
		c := *m
		c.Disk = d
		return &c
	}
	local := func() error { return u.despiteDamage(m.Epoch, func() error { return u.apply(m) }) }
	if m.Step == wire.MergeFill { // readers see no change
		span := &replication.Span{Layer: m.Into, Chunk: m.Chunk, Off: m.Off, End: m.Off + m.Len, Shared: true}
		gone := func() bool { return u.checkExists(m.Into) != nil }
		return t.onAll(ctx, m.Epoch, []*replication.Span{span}, gone, local, remote)
	}
	if m.Len == wire.MergeSynced || m.Step == wire.MergeEnd {
		// These steps sync the upper layer. Most of that is done here, while clients continue.
		if err := u.syncLayer(m.Epoch, m.Into); err != nil {
			return err
		}
	}
	return u.exclusively(ctx, m.Epoch, m.Layer, m.Into, func() error {
		if m.Len == wire.MergeSynced {
			return u.syncedOnAll(m, local, remote)
		}
		return t.onMembers(m.Epoch, local, remote)
	})
}

// syncedOnAll makes a step with wire.MergeSynced. The primary makes it last: it chooses the steps by its
// own disk, and would otherwise skip a chunk that a full replica could not merge.
func (u upwardMerge) syncedOnAll(m *wire.Merge, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	t := u.t
	if err := u.syncLayer(m.Epoch, m.Into); err != nil {
		return err
	}
	if err := t.onMembers(m.Epoch, func() error { return nil }, remote); err != nil {
		return err
	}
	if err := t.guarded(m.Epoch, local); err != nil {
		return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
	}
	return t.checkPrimary(m.Epoch)
}

// mergeStep is one step of a merge.
type mergeStep struct {
	wire.Merge
	next  wire.MergeReply // where the merge continues
	bytes uint32          // of data that the step copies
	// damaged says that the step takes a chunk that both layers have, and that may have unresolved blocks.
	damaged bool
}

// perform makes a planned step on every replica. It first fills all of a damaged chunk, which collects its remains.
// Once a replica has removed its lower chunk, the others cannot tell which layer its bytes are from (I-16).
func (u upwardMerge) perform(ctx context.Context, s *mergeStep) error {
	if s.damaged {
		fill := s.Merge
		fill.Step, fill.Len = wire.MergeFill, ashlar.ChunkSizeMax
		if err := u.onAll(ctx, &fill); err != nil {
			return err
		}
		if err := u.syncLayer(s.Epoch, s.Into); err != nil {
			return err
		}
	}
	return u.onAll(ctx, &s.Merge)
}

// advance makes the next step on every member. If a disk is full, it discards the blocks of the
// lower chunk that no longer show, and continues by filling. A merge therefore needs space for
// only one unit.
func (u upwardMerge) advance(ctx context.Context, m *wire.Merge, at *wire.MergeReply) (*mergeStep, error) {
	step, err := u.plan(m, at, true)
	if err != nil {
		return nil, err
	}
	if err := u.perform(ctx, step); !errors.Is(err, ashlar.NoSpace) {
		return step, err
	}
	discard := *m
	discard.Step, discard.Len = wire.MergeTake, wire.MergeSynced
	discard.Chunk, discard.Until, discard.Off = at.Chunk, at.Chunk, at.Off
	if err := u.onAll(ctx, &discard); err != nil {
		return nil, err
	}
	if step, err = u.plan(m, at, false); err != nil {
		return nil, err
	}
	return step, u.perform(ctx, step)
}

// closeLower marks the lower layer as deleted. A late request of an earlier
// merge could otherwise move data into it, which would be deleted with the
// layer.
func (u upwardMerge) closeLower(ctx context.Context, m *wire.Merge) error {
	t := u.t
	if t.layers.checkNotDeleted(m.Layer) != nil {
		return nil
	}
	if err := u.commitWrites(ctx, m.Epoch); err != nil {
		return err
	}
	spans := layerSpans(m.Layer)
	if err := t.lockAll(ctx, m.Epoch, spans); err != nil {
		return err
	}
	defer t.unlockAll(spans)
	t.layers.noteDeleted([]ashlar.LayerID{m.Layer})
	return nil
}

// repairAhead repairs the headers and records of the next chunks of the lower layer. Once
// one member has renamed such a chunk, the other could not be repaired from it under the old name.
func (u upwardMerge) repairAhead(ctx context.Context, m *wire.Merge, at *wire.MergeReply) error {
	t := u.t
	list, err := t.d.store.ChunksOf(m.Group, m.Layer, at.Chunk, takeMax)
	upper, _ := t.d.store.Stacked(m.Group, m.Into)
	list = slices.DeleteFunc(list, func(i uint32) bool { return i >= upper.Hidden }) // those are only removed
	if err != nil || len(list) == 0 || at.Off > 0 {
		return err
	}
	keys := make([]wire.ChunkKey, len(list))
	for i, index := range list {
		keys[i] = wire.ChunkKey{Layer: m.Layer, Index: index}
	}
	damaged := make([]bool, len(keys))
	for _, d := range t.peers(m.Epoch) {
		var rep wire.ChunkDigestsReply
		// The step itself reports a member that does not answer. An older release has no digests.
		if t.peer(d, m.Epoch).call(ctx, &wire.ChunkDigests{Disk: d, Group: t.group, Epoch: m.Epoch, Chunks: keys}, &rep) != nil {
			continue
		}
		for i := range min(len(keys), len(rep.Digests)) {
			damaged[i] = damaged[i] || rep.Digests[i].Damaged
		}
	}
	for i, ck := range keys {
		k := t.key(ck)
		if info, _, _ := t.d.store.Info(k); info.Damaged || damaged[i] {
			_, _ = t.repairChunk(t.localJob(m.Epoch), k, m.Epoch) // the next lines check the result
			open := func() error { _, _, err := t.d.store.Sums(k); return err }
			_ = t.withChunk(ctx, k, m.Epoch, func() error { return u.overBadSectors(m.Epoch, open) })
		}
		if info, _, err := t.d.store.Info(k); err != nil || info.Damaged {
			return ashlar.E("merge", ashlar.NotReady, k.String(), cmp.Or(err, errors.New("no replica has an intact header")))
		}
	}
	return nil
}

// plan chooses the step at a position, by the chunks on this disk. Chunks that only the lower
// layer has are taken together, up to the next chunk that both layers have.
func (u upwardMerge) plan(m *wire.Merge, at *wire.MergeReply, mayFold bool) (*mergeStep, error) {
	t := u.t
	s := &mergeStep{Merge: *m}
	s.Step, s.Chunk, s.Until, s.Off, s.Len = wire.MergeTake, at.Chunk, wire.HiddenNone, 0, 0
	n := u.stepSize.chunks()
	list, err := t.d.store.ChunksOf(m.Group, m.Layer, at.Chunk, n)
	if err != nil {
		return nil, err
	}
	switch {
	case at.Chunk == wire.HiddenNone: // all members have everything, so that it does not matter which have ended it
		s.Step = wire.MergeEnd
	case len(list) == n:
		s.Until = list[n-1] + 1
	}
	for _, i := range list {
		_, both, err := t.d.store.Info(chunkstore.Key{Group: m.Group, Layer: m.Into, Index: i})
		if err != nil {
			return nil, err
		}
		if both && i == at.Chunk {
			return s, u.planOverlap(s, at.Off, mayFold)
		}
		if both { // those before it first: a member may have some that are not here any more
			s.Until = i
			break
		}
	}
	s.next = wire.MergeReply{Chunk: s.Until, Done: s.Step == wire.MergeEnd}
	return s, nil
}

// planOverlap completes a step for a chunk that both layers have, and that is filled up to off. A
// chunk with few changes is folded in one step. Any other is filled in units, and then taken.
func (u upwardMerge) planOverlap(s *mergeStep, off uint32, mayFold bool) error {
	t := u.t
	s.Until, s.next = s.Chunk+1, wire.MergeReply{Chunk: s.Chunk + 1}
	k := chunkstore.Key{Group: s.Group, Layer: s.Into, Index: s.Chunk}
	o, err := t.d.store.Overlap(k)
	switch {
	case errors.Is(err, ashlar.Corrupt):
		s.damaged = true
		return nil // the step repairs the damage, and fills the chunk
	case err != nil:
		return err
	case mayFold && off == 0 && o.Folds() && !t.d.store.Unresolved().Has(k): // a fold collects no remains
		s.Len, s.bytes = wire.MergeSynced, o.Changed
		return nil
	}
	// Ranges that are filled here are not skipped, because another member may lack them.
	if rest := chunkstore.Clip(o.Lower, off, ashlar.ChunkSizeMax); len(rest) > 0 {
		last := rest[len(rest)-1]
		s.Step, s.Off, s.Len = wire.MergeFill, rest[0].Off, min(mergeUnit, last.Off+last.Len-rest[0].Off)
		s.next, s.bytes = wire.MergeReply{Chunk: s.Chunk, Off: s.Off + s.Len}, overlap(o.Shown, s.Off, s.Len)
	} else {
		s.damaged = len(o.Lower) > 0 && t.d.store.Unresolved().Has(k)
	}
	return nil
}

// noteTake is called before a step takes chunks. A step begins only when all members have made the
// earlier ones, so the chunks of the step before are merged everywhere.
func (u upwardMerge) noteTake(m *wire.Merge) error {
	t := u.t
	before, _ := u.taken.Load(m.Into)
	chunks, _ := before.([]uint32)
	for _, i := range chunks {
		if i < m.Chunk {
			t.d.store.LowerContentEpoch(t.key(wire.ChunkKey{Layer: m.Into, Index: i}), m.Epoch+1)
		}
	}
	chunks, err := t.d.store.ChunksOf(m.Group, m.Layer, m.Chunk, takeMax)
	u.taken.Store(m.Into, append(chunks, m.Chunk)) // a fold has already removed the lower chunk
	return err
}

// repairUpper runs repairLost if a step merges two chunks. A fill or fold also verifies the copies of an earlier attempt.
// A hidden lower chunk is only removed, which frees space (I-17).
func (u upwardMerge) repairUpper(m *wire.Merge) error {
	store := u.t.d.store
	if upper, _ := store.Stacked(m.Group, m.Into); m.Chunk >= upper.Hidden || !store.Has(chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk}) {
		return nil
	}
	locked := chunkstore.Region{Len: ashlar.ChunkSizeMax}
	if m.Step == wire.MergeFill {
		locked = chunkstore.Region{Off: m.Off, Len: m.Len}
	}
	upper, folds := wire.ChunkKey{Layer: m.Into, Index: m.Chunk}, m.Len == wire.MergeSynced && m.Until > m.Chunk
	if err := u.repairLost(m.Epoch, upper, locked); err != nil || m.Step != wire.MergeFill && !folds {
		return err
	}
	return chunkstore.VerifyFilled(store, u.t.key(upper), locked, m.Epoch+1)
}

// verifySuspects completes the recovery of the lower chunks that were unreadable then. Take refuses a suspect chunk (I-17).
func (u upwardMerge) verifySuspects(m *wire.Merge) error {
	t, store := u.t, u.t.d.store
	upper, _ := store.Stacked(m.Group, m.Into)
	if m.Step == wire.MergeFill || upper.Parent != m.Layer || store.Unverified(m.Group) {
		return nil
	}
	for _, k := range store.Suspect(m.Group) {
		if k.Layer != m.Layer || k.Index < m.Chunk || k.Index >= min(m.Until, upper.Hidden) {
			continue
		}
		v, r := recovery{t, m.Epoch}, t.repairer(m.Epoch)
		r.Patient = false
		if err := v.verify(t.localJob(m.Epoch), r, t.key(k), nil); err != nil {
			return err
		}
	}
	return nil
}

// awaitSources delays the end of a merge while an absent disk may have an unidentified upper block. That disk
// may have missed a step, so its copy is complete only while the lower layer exists (I-15, I-16).
func (u upwardMerge) awaitSources(m *wire.Merge) error {
	store := u.t.d.store
	if upper, _ := store.Stacked(m.Group, m.Into); m.Step != wire.MergeEnd || upper.Parent != m.Layer {
		return nil
	}
	for _, c := range store.Unresolved().In(m.Group) {
		if c.Layer != m.Into {
			continue
		}
		if err := u.repairLost(m.Epoch, c.ChunkKey, chunkstore.Region{Len: ashlar.ChunkSizeMax}); err != nil && !errors.Is(err, ashlar.NoSpace) {
			return err
		}
		if err := chunkstore.CheckMovable(store, u.t.key(c.ChunkKey)); errors.As(err, new(*chunkstore.MoveDelayed)) {
			return err
		}
	}
	return nil
}

// apply makes one step here. Regions get the next epoch, as in a truncation.
func (u upwardMerge) apply(m *wire.Merge) error {
	synced := m.Step == wire.MergeTake && m.Len == wire.MergeSynced
	discards := synced && m.Until == m.Chunk
	// A discard frees the space for the repair. It keeps the upper chunk, and the blocks below its unresolved blocks (I-16).
	if err := u.repairUpper(m); err != nil && (!discards || !errors.Is(err, ashlar.NoSpace)) {
		return err
	}
	if err := u.verifySuspects(m); err != nil {
		return err
	}
	if err := u.awaitSources(m); err != nil {
		return err
	}
	u.step.Lock()
	defer u.step.Unlock()
	t := u.t
	t.scrubs.NoteMerge(m.Layer, m.Into)
	t.noteOrder(m.Epoch)
	d := t.d.store
	origin := &m.Origin
	if origin.Owner == 0 {
		origin = nil
	}
	k := chunkstore.Key{Group: m.Group, Layer: m.Into, Index: m.Chunk}
	e, _ := d.Stacked(m.Group, m.Into)
	switch {
	case e.Parent != m.Layer && m.Step != wire.MergeEnd:
		return nil // done before
	case m.Step == wire.MergeFill:
		if err := u.collectRemains(m.Epoch, m.Into, wire.OffsetIn(m.Chunk, m.Off), wire.OffsetIn(m.Chunk, m.Off+m.Len)); err != nil {
			return err
		}
		return d.Fill(k, m.Off, m.Len, m.Epoch+1)
	case discards:
		return d.DiscardCovered(k, m.Off, m.Epoch+1)
	case synced:
		if err := d.Fold(k, m.Epoch+1, origin); err != nil {
			return err
		}
	}
	if d.Has(chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk}) && m.Chunk < e.Hidden { // the damage may be newer than the fill
		if err := u.collectRemains(m.Epoch, m.Into, wire.OffsetIn(m.Chunk, 0), wire.OffsetIn(m.Chunk, ashlar.ChunkSizeMax)); err != nil {
			return err
		}
	}
	if err := u.noteTake(m); err != nil {
		return err
	}
	if err := d.Take(m.Group, m.Layer, m.Into, m.Chunk, m.Until, m.Epoch+1, origin); err != nil || m.Step == wire.MergeTake {
		return err
	}
	u.taken.Delete(m.Into)
	u.expireTombstones()
	return d.Unstack(m.Group, m.Layer, m.Into)
}
