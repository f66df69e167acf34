package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// mergeUnit is how much of a chunk is filled at a time: writes to it wait
	// meanwhile.
	mergeUnit = 1 << 20
	// takeMax is the most chunks that change their layer in one step. The clients of all layers
	// in which they show wait meanwhile, so steps that take longer than takeTime get fewer chunks.
	takeMax  = 8
	takeTime = 250 * time.Millisecond
	// mergeTime is how long one request of the masters is worked on: then it is
	// answered how far that came.
	mergeTime = time.Second
)

// handleMerge makes some steps of the merge of a frozen layer into the only one
// over it. Each is made on every member by itself, so that it does not matter
// what one of them did in an earlier epoch; if one fails the masters begin anew.
func (s *Server) handleMerge(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Merge)
	merge := func(t *seat) error { return t.merge(m) }
	return s.follow(ctx, order{m.Disk, m.Group, m.Epoch, m.Term}, merge, func(ctx context.Context, t *seat) (wire.Message, error) {
		return t.mergeSome(ctx, m)
	})
}

// mergeSome has every member make steps of a merge, for a while.
func (t *seat) mergeSome(ctx context.Context, m *wire.Merge) (wire.Message, error) {
	s := t.l.s
	if len(t.others(m.Epoch, ashlar.Syncing)) > 0 {
		// A catch-up looks for chunks in the order of layers, and would miss one that
		// goes from a layer before it to one behind it.
		return nil, ashlar.E("merge", ashlar.NotReady, t.subject(), errors.New("cannot merge snapshot data while a replica of the placement group is being resynchronized"))
	}
	if t.expireTombstones() >= s.cfg.Limits.TombstonesMax {
		return nil, ashlar.E("merge", ashlar.Overloaded, t.subject(), errors.New("the placement group is tracking too many recent merges of snapshot data; the"+
			" request will be retried later"))
	}
	if err := t.mergesAway(ctx, m); err != nil {
		return nil, err
	}
	at := wire.MergeReply{Chunk: m.Chunk, Off: m.Off}
	defer t.merging(m.Epoch, &at)()
	for began := s.clk.Now(); s.clk.Now().Sub(began) < mergeTime; {
		if err := t.repairBeforeMerge(ctx, m, &at); err != nil {
			return nil, err
		}
		stepBegan := s.clk.Now()
		step, err := t.advanceMerge(ctx, m, &at)
		t.takeSize.adapt(s.clk.Now().Sub(stepBegan))
		if err == nil && t.gateHole(m.Into) != nil {
			err = ashlar.E("merge", ashlar.Stale, t.subject(), errors.New("cannot merge snapshot data, because the destination layer (the newer copy-on-write data)"+
				" was deleted or is itself being merged"))
		}
		if err != nil {
			return nil, err
		}
		if at = step.next; at.Done {
			break
		}
		if err := t.d.spend(ctx, t.pool(), int(step.bytes)); err != nil { // and let clients go first
			return nil, err
		}
	}
	return &at, nil
}

// takeSize is the number of chunks in the next step of a merge. The zero value is takeMax.
type takeSize struct{ halvings atomic.Int32 }

func (s *takeSize) chunks() int { return takeMax >> s.halvings.Load() }

// adapt halves the size after a slow step, and doubles it after a fast one.
func (s *takeSize) adapt(took time.Duration) {
	switch n := s.halvings.Load(); {
	case took > takeTime && takeMax>>n > 1:
		s.halvings.Store(n + 1)
	case took < takeTime/2 && n > 0:
		s.halvings.Store(n - 1)
	}
}

// mergeStep is one step of a merge.
type mergeStep struct {
	wire.Merge
	next  wire.MergeReply // where the merge continues
	bytes uint32          // of data that the step copies
}

// advanceMerge makes the next step on every member. If a disk is full, it discards the blocks of the
// lower chunk that no longer show, and continues by filling. A merge therefore needs space for
// only one unit.
func (t *seat) advanceMerge(ctx context.Context, m *wire.Merge, at *wire.MergeReply) (*mergeStep, error) {
	step, err := t.nextMerge(m, at, true)
	if err != nil {
		return nil, err
	}
	if err := t.mergeOnAll(ctx, &step.Merge); !errors.Is(err, ashlar.NoSpace) {
		return step, err
	}
	discard := *m
	discard.Step, discard.Len = wire.MergeTake, wire.MergeSynced
	discard.Chunk, discard.Until, discard.Off = at.Chunk, at.Chunk, at.Off
	if err := t.mergeOnAll(ctx, &discard); err != nil {
		return nil, err
	}
	if step, err = t.nextMerge(m, at, false); err != nil {
		return nil, err
	}
	return step, t.mergeOnAll(ctx, &step.Merge)
}

// expireTombstones forgets the merged layers that no client can name any more, and returns how
// many are left.
func (t *seat) expireTombstones() int {
	l := &t.l.s.cfg.Limits
	return t.d.store.ExpireTombstones(t.group, l.TombstonesKept, l.TombstoneAge)
}

// mergesAway sees to it that nothing is merged into a layer any more which is merged itself, and
// so as good as deleted: a request that nobody waits for any more may have a step under way, and
// would go on. What that brought after the chunks were looked through would go with the layer.
func (t *seat) mergesAway(ctx context.Context, m *wire.Merge) error {
	if t.gateHole(m.Layer) != nil {
		return nil
	}
	if err := t.settled(ctx, m.Epoch); err != nil {
		return err
	}
	spans := layerSpans(m.Layer)
	if err := t.lockAll(ctx, m.Epoch, spans); err != nil {
		return err
	}
	defer t.unlockAll(spans)
	t.noteDeleted([]ashlar.LayerID{m.Layer})
	return nil
}

// settled has every member know that all have the writes that were begun before. What one of them
// still noted as in flight would be made equal by the next primary: if that had merged the chunk
// already, by removing it where it was not merged yet.
func (t *seat) settled(ctx context.Context, e ashlar.Epoch) error {
	all := &replication.Span{Scope: replication.ScopeGroup, Shared: true}
	if err := t.lock(ctx, e, all); err != nil {
		return err
	}
	t.mu.Lock()
	n, members := t.sm.Committed(), t.sm.Members()
	t.mu.Unlock()
	t.unlock(all)
	for _, d := range members {
		m := &wire.ReplicaCommit{Disk: d, Group: t.group, Epoch: e, Committed: n}
		if err := t.call(t.job(d, e), d, e, m, nil); err != nil {
			return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
		}
	}
	return nil
}

func (t *seat) pool() uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Config().Pool
}

// repairBeforeMerge repairs the headers and records of the next chunks of the lower layer. Once
// one member has renamed such a chunk, the other could not be repaired from it under the old name.
func (t *seat) repairBeforeMerge(ctx context.Context, m *wire.Merge, at *wire.MergeReply) error {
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
		if t.call(ctx, d, m.Epoch, &wire.ChunkDigests{Disk: d, Group: t.group, Epoch: m.Epoch, Chunks: keys}, &rep) != nil {
			continue
		}
		for i := range min(len(keys), len(rep.Digests)) {
			damaged[i] = damaged[i] || rep.Digests[i].Damaged
		}
	}
	for i, ck := range keys {
		k := t.key(ck)
		if info, _, _ := t.d.store.Info(k); info.Damaged || damaged[i] {
			_, _ = t.repairChunk(t.job(t.d.number(), m.Epoch), k, m.Epoch) // the next lines check the result
		}
		if info, _, err := t.d.store.Info(k); err != nil || info.Damaged {
			return ashlar.E("merge", ashlar.NotReady, k.String(), cmp.Or(err, errors.New("no replica has an intact header")))
		}
	}
	return nil
}

// nextMerge chooses the step at a position, by the chunks on this disk. Chunks that only the lower
// layer has are taken together, up to the next chunk that both layers have.
func (t *seat) nextMerge(m *wire.Merge, at *wire.MergeReply, mayFold bool) (*mergeStep, error) {
	s := &mergeStep{Merge: *m}
	s.Step, s.Chunk, s.Until, s.Off, s.Len = wire.MergeTake, at.Chunk, wire.HiddenNone, 0, 0
	n := t.takeSize.chunks()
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
			return s, t.planOverlap(s, at.Off, mayFold)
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
func (t *seat) planOverlap(s *mergeStep, off uint32, mayFold bool) error {
	s.Until, s.next = s.Chunk+1, wire.MergeReply{Chunk: s.Chunk + 1}
	o, err := t.d.store.Overlap(chunkstore.Key{Group: s.Group, Layer: s.Into, Index: s.Chunk})
	switch {
	case errors.Is(err, ashlar.Corrupt):
		return nil // the step repairs the damage, and fills the chunk
	case err != nil:
		return err
	case mayFold && off == 0 && o.Folds():
		s.Len, s.bytes = wire.MergeSynced, o.Changed
		return nil
	}
	// Ranges that are filled here are not skipped, because another member may lack them.
	if rest := chunkstore.Clip(o.Lower, off, ashlar.ChunkSizeMax); len(rest) > 0 {
		last := rest[len(rest)-1]
		s.Step, s.Off, s.Len = wire.MergeFill, rest[0].Off, min(mergeUnit, last.Off+last.Len-rest[0].Off)
		s.next, s.bytes = wire.MergeReply{Chunk: s.Chunk, Off: s.Off + s.Len}, overlap(o.Shown, s.Off, s.Len)
	}
	return nil
}

// mergeOnAll makes one step on every member.
func (t *seat) mergeOnAll(ctx context.Context, m *wire.Merge) error {
	remote := func(d ashlar.DiskID) wire.Message {
		c := *m
		c.Disk = d
		return &c
	}
	local := func() error {
		return t.withRepair(t.job(t.d.number(), m.Epoch), m.Epoch, func() error { return t.merge(m) })
	}
	gone := func() bool { // nothing may be made of a layer that was deleted, or is about to be
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.isDeleted(m.Into)
	}
	if m.Step == wire.MergeFill { // what is read stays the same
		span := &replication.Span{Layer: m.Into, Chunk: m.Chunk, Off: m.Off, End: m.Off + m.Len, Shared: true}
		return t.onAll(ctx, m.Epoch, []*replication.Span{span}, gone, local, remote)
	}
	if m.Len == wire.MergeSynced || m.Step == wire.MergeEnd {
		// These steps sync the upper layer. Most of that is done here, while clients continue.
		if err := t.syncUpper(m); err != nil {
			return err
		}
	}
	// Who reads a layer over these goes through them; a scrub looks at both.
	for {
		over, cloned := t.d.store.NearestOver(m.Group, m.Into, spansMax), false
		done := func() bool {
			cloned = !slices.Equal(over, t.d.store.NearestOver(m.Group, m.Into, spansMax))
			return cloned || gone()
		}
		var err error
		if spans := layerSpans(append(over, m.Layer)...); m.Len == wire.MergeSynced {
			err = t.syncedOnAll(ctx, m, spans, done, local, remote)
		} else {
			err = t.onAll(ctx, m.Epoch, spans, done, local, remote)
		}
		if err != nil || !cloned {
			return err
		}
	}
}

// syncedOnAll is onAll for a step with wire.MergeSynced. It syncs the upper layer on all members
// first. The primary makes the step last: it chooses the steps by its own disk, and would
// otherwise skip a chunk that a full member could not merge.
func (t *seat) syncedOnAll(ctx context.Context, m *wire.Merge, spans []*replication.Span, done func() bool, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	if err := t.announce(ctx, m.Epoch); err != nil {
		return err
	}
	if err := t.lockAll(ctx, m.Epoch, spans); err != nil {
		return err
	}
	defer t.unlockAll(spans)
	if done() {
		return t.still(m.Epoch)
	}
	if err := t.syncUpper(m); err != nil {
		return err
	}
	if err := t.onMembers(m.Epoch, func() error { return nil }, remote); err != nil {
		return err
	}
	if err := t.guarded(m.Epoch, local); err != nil {
		return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
	}
	return t.still(m.Epoch)
}

// syncUpper syncs the upper layer of a merge on all members.
func (t *seat) syncUpper(m *wire.Merge) error {
	t.mu.Lock()
	members := t.sm.Members()
	t.mu.Unlock()
	if err := t.syncOnce(m.Epoch, members, &wire.Address{Group: m.Group, Epoch: m.Epoch, Layer: m.Into}); err != nil {
		return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
	}
	return nil
}

// noteTake is called before a step takes chunks. A step begins only when all members have made the
// earlier ones, so the chunks of the step before are merged everywhere.
func (t *seat) noteTake(m *wire.Merge) error {
	before, _ := t.taken.Load(m.Into)
	chunks, _ := before.([]uint32)
	for _, i := range chunks {
		if i < m.Chunk {
			t.d.store.MergedEverywhere(t.key(wire.ChunkKey{Layer: m.Into, Index: i}), m.Epoch+1)
		}
	}
	chunks, err := t.d.store.ChunksOf(m.Group, m.Layer, m.Chunk, takeMax)
	t.taken.Store(m.Into, append(chunks, m.Chunk)) // a fold has already removed the lower chunk
	return err
}

// merge makes one step here. Regions get the next epoch, as those of a cut.
func (t *seat) merge(m *wire.Merge) error {
	t.scrubs.NoteMerge(m.Layer, m.Into)
	t.noteOrder(m.Epoch)
	d := t.d.store
	origin := &m.Origin
	if origin.Owner == 0 {
		origin = nil
	}
	k := chunkstore.Key{Group: m.Group, Layer: m.Into, Index: m.Chunk}
	e, _ := d.Stacked(m.Group, m.Into)
	switch synced := m.Step == wire.MergeTake && m.Len == wire.MergeSynced; {
	case e.Parent != m.Layer && m.Step != wire.MergeEnd:
		return nil // done before
	case m.Step == wire.MergeFill:
		return d.Fill(k, m.Off, m.Len, m.Epoch+1)
	case synced && m.Until == m.Chunk:
		return d.DiscardCovered(k, m.Off, m.Epoch+1)
	case synced:
		if err := d.Fold(k, m.Epoch+1, origin); err != nil {
			return err
		}
	}
	if err := t.noteTake(m); err != nil {
		return err
	}
	if err := d.Take(m.Group, m.Layer, m.Into, m.Chunk, m.Until, m.Epoch+1, origin); err != nil || m.Step == wire.MergeTake {
		return err
	}
	t.taken.Delete(m.Into)
	t.expireTombstones()
	return d.Unstack(m.Group, m.Layer, m.Into)
}
