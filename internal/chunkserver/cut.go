package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// removalTime is how long a member removes chunks for one request. If chunks are left, it answers Busy,
// and the masters repeat the request. The next step continues at the first chunk that is left.
const removalTime = 250 * time.Millisecond

// order is a request of the masters that every member of a group is to follow: it comes
// to the primary, which has the others follow it.
type order struct {
	member ashlar.DiskID // that is to do it, 0: the primary, with all
	group  ashlar.PGID
	epoch  ashlar.Epoch
	term   uint64
}

// follow has the member or the primary that an order is for carry it out, as long as the
// incarnation goes on.
func (s *Server) follow(ctx context.Context, o order, member func(*replica) error, primary func(context.Context, *replica) (wire.Message, error)) (wire.Message, error) {
	return s.followRequest(ctx, nil, o, member, primary)
}

// followRequest is follow for a request that a postponed recovery may admit.
func (s *Server) followRequest(ctx context.Context, request wire.Message, o order, member func(*replica) error, primary func(context.Context, *replica) (wire.Message, error)) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if o.member != 0 {
		t, err := l.member(o.member, o.group)
		if err != nil {
			return nil, err
		}
		return nil, t.execute(o.epoch, func() error { return member(t) })
	}
	ctx, cancel := l.within(ctx)
	defer cancel()
	t, err := l.ordered(ctx, o.group, o.epoch, o.term, request)
	if err != nil {
		return nil, err
	}
	return primary(ctx, t)
}

// handleCut raises an object's generation and cuts or freezes it (I-10). The primary
// stops admitting writes of the object, waits for those in flight, and has
// every member record the generation and cut; what waits behind it is then of
// a lower generation and refused.
func (s *Server) handleCut(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Cut)
	cut := func(t *replica) error { return t.cut(m) }
	return s.follow(ctx, order{m.Disk, m.Group, m.Epoch, m.Term}, cut, func(ctx context.Context, t *replica) (wire.Message, error) {
		return nil, t.cutAll(ctx, m)
	})
}

// cutAll has every member cut an object.
func (t *replica) cutAll(ctx context.Context, m *wire.Cut) error {
	done := func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.cutDone(m.Layer, m.Gen) || t.isDeleted(m.Layer)
	}
	remote := func(d ashlar.DiskID) wire.Message {
		c := *m
		c.Disk = d
		return &c
	}
	err := t.onAll(ctx, m.Epoch, layerSpans(m.Layer), done, func() error { return t.cut(m) }, remote)
	if err == nil {
		t.mu.Lock()
		t.noteCut(m.Layer, m.Gen)
		t.mu.Unlock()
	}
	return err
}

// cut cuts an object and then records the generation, so that a recorded one
// means that the cut was made here. Members do so whenever they are told:
// while the cut is not made on all of them, one that made it under an earlier
// epoch may have taken writes of the older generation since. The regions get
// the next epoch: a member that was in-sync in this one and misses the cut has
// to be sent them.
func (t *replica) cut(m *wire.Cut) error {
	if t.d.store.Generation(m.Group, m.Layer) > m.Gen {
		return nil // overtaken
	}
	if len(m.Heads) > 0 {
		return t.d.store.Freeze(m.Group, m.Layer, m.Gen, m.Heads)
	}
	if m.Truncate {
		for _, c := range m.Cuts {
			repairRecords(t, chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: c.Chunk}, 0, c.Len, m.Epoch)
			if err := repairEdge(t, m, c); err != nil {
				return err
			}
		}
		t.noteOrder(m.Epoch)
		t.unfinished.Store(m.Layer, partialRemoval{m.Gen, m.From})
		if err := t.d.store.Cut(m.Group, m.Layer, m.From, m.Cuts, m.Epoch+1, removalTime); err != nil {
			return err
		}
	}
	if err := t.d.store.SetGeneration(m.Group, m.Layer, m.Gen); err != nil {
		return err
	}
	t.unfinished.CompareAndDelete(m.Layer, partialRemoval{m.Gen, m.From})
	for _, c := range m.Cuts { // a copy that was truncated earlier may be sufficient now
		if k := (chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: c.Chunk}); t.d.store.Unresolved().Has(k) {
			t.repairs.add(k)
		}
	}
	return nil
}

// repairEdge repairs the block in which a truncation ends. An unresolved block is truncated by its repair.
func repairEdge(t *replica, m *wire.Cut, c wire.ChunkCut) error {
	if c.Len%ashlar.BlockSize == 0 {
		return nil
	}
	k, buf := chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: c.Chunk}, make([]byte, ashlar.BlockSize)
	err := t.withRepair(t.job(t.d.number(), m.Epoch), m.Epoch, func() error {
		_, _, err := t.d.store.Read(k, c.Len-c.Len%ashlar.BlockSize, ashlar.BlockSize, buf)
		return err
	})
	if ashlar.KindOf(err).Retryable() {
		return err
	}
	return nil // the truncation meets any other error again
}

// partialRemoval is a truncation or deletion that has begun. Some of the chunks from an index
// on may be gone, so requests for all of these need the generation that follows it.
type partialRemoval struct {
	gen  ashlar.Generation
	from uint32
}

// generation returns the lowest generation that a request for a chunk may have (I-10).
func (t *replica) generation(l ashlar.LayerID, chunk uint32) ashlar.Generation {
	gen := t.d.store.Generation(t.group, l)
	if v, ok := t.unfinished.Load(l); ok && chunk >= v.(partialRemoval).from {
		return max(gen, v.(partialRemoval).gen)
	}
	return gen
}

// cutDone tells whether the cut that raised an object to a generation is known
// to be made on all members. A request for it that comes again, from a leader
// that was cut off say, must not cut what was written since (I-10). t.mu must
// be held.
func (t *replica) cutDone(layer ashlar.LayerID, gen ashlar.Generation) bool {
	return t.cutsEpoch == t.sm.Epoch() && t.cuts[layer] >= gen
}

// noteCut notes that a cut is made everywhere: here just now, or because a
// client was told of the generation. Forgetting it would let a late request cut newer
// data, so the entry stays until the layer is deleted. There is at most one for each
// generation that the disk records. t.mu must be held.
func (t *replica) noteCut(layer ashlar.LayerID, gen ashlar.Generation) {
	if gen <= 1 || t.cutDone(layer, gen) || t.d.store.Generation(t.group, layer) <= 1 {
		return
	}
	if e := t.sm.Epoch(); t.cutsEpoch != e || t.cuts == nil {
		t.cutsEpoch, t.cuts = e, map[ashlar.LayerID]ashlar.Generation{}
	}
	t.cuts[layer] = gen
}

// spansMax is how many layers are held one by one: of more the whole group is.
const spansMax = 64

// layerSpans holds layers.
func layerSpans(layers ...ashlar.LayerID) (out []*replication.Span) {
	if len(layers) > spansMax {
		return []*replication.Span{{Scope: replication.ScopeGroup}}
	}
	for _, l := range layers {
		out = append(out, &replication.Span{Scope: replication.ScopeLayer, Layer: l})
	}
	return out
}

// heardTerm notes the term of a leader, and tells whether no later one has been
// heard of.
func (s *Server) heardTerm(term uint64) bool {
	for {
		known := s.term.Load()
		if term < known {
			return false
		}
		if term == known || s.term.CompareAndSwap(known, term) {
			return true
		}
	}
}

// deposed is the answer to the request of a leader that was paused, or cut off,
// while another was elected: that one may have asked for the same since, or for
// the contrary.
func deposed(term uint64) error {
	return ashlar.E("request", ashlar.Stale, fmt.Sprintf("term %d", term), errors.New("the request comes from a master that is no longer the leader"))
}

// ordered returns the replica that is the primary of a group in an epoch, for a
// request of the masters of a term. They may be ahead of the watch.
func (l *incarnation) ordered(ctx context.Context, g ashlar.PGID, e ashlar.Epoch, term uint64, request wire.Message) (*replica, error) {
	if !l.s.heardTerm(term) {
		return nil, deposed(term)
	}
	if !l.lease.valid() {
		return nil, ashlar.NoLease
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	return l.await(ctx, g, e, request)
}

// onAll runs a change here and on every member, with the writes and reads that spans
// conflict with drained and kept out. If a
// member fails it is reported, and the masters ask again in the next epoch:
// all these changes may be repeated. It does nothing if done, asked once
// everything is drained, says so.
func (t *replica) onAll(ctx context.Context, e ashlar.Epoch, spans []*replication.Span, done func() bool, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	if err := t.announce(ctx, e); err != nil {
		return err
	}
	if err := t.lockAll(ctx, e, spans); err != nil {
		return err
	}
	defer t.unlockAll(spans)
	if done != nil && done() {
		return t.still(e)
	}
	return t.onMembers(e, local, remote)
}

// onMembers is the part of onAll that runs while the spans are held.
func (t *replica) onMembers(e ashlar.Epoch, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	t.mu.Lock()
	members := t.sm.Members()
	t.mu.Unlock()
	errs := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, d := range members {
		wg.Go(func() {
			err := t.surely(d, e, remote(d))
			if ashlar.KindOf(err) == ashlar.IO {
				t.failed(d, e, err)
			}
			if err != nil && !t.attached(d, e) {
				err = nil // a syncing member that begins anew gets it by its resync
			}
			errs[i] = err
		})
	}
	errs[len(members)] = t.execute(e, local)
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		kind := ashlar.Busy // every member has made a step
		if slices.ContainsFunc(errs, func(err error) bool { return err != nil && ashlar.KindOf(err) != ashlar.Busy }) {
			kind = ashlar.NotReady
		}
		return ashlar.E("change object", kind, t.subject(), err)
	}
	return t.still(e)
}

// handleYield consents to a change that takes the primary's replica away: it
// stops admitting, finishes what it admitted, and answers.
func (s *Server) handleYield(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Yield)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if !s.heardTerm(m.Term) {
		return nil, deposed(m.Term)
	}
	t := l.primary(m.Group)
	if t == nil {
		return nil, ashlar.E("yield", ashlar.NotReady, "", errors.New("this node has no replica of the placement group"))
	}
	if m.Resume {
		t.step(nil, func(g *replication.Group) {
			if s.heardTerm(m.Term) { // a later leader may have obtained a consent meanwhile (I-6)
				g.Resume(m.Epoch)
			}
		})
		t.changed()
		return nil, nil
	}
	// The span goes in line first: once yielded, none is taken any more.
	span := &replication.Span{Scope: replication.ScopeGroup}
	granted := make(chan struct{})
	span.Owner = granted
	ok := false
	t.step(nil, func(g *replication.Group) {
		if !s.heardTerm(m.Term) { // a later leader may have sent its Resume meanwhile
			err = deposed(m.Term)
		} else if err = g.Yield(m.Epoch); err == nil {
			t.yielded = s.clk.Now()
			ok = g.Line(span)
		}
	})
	if err != nil {
		return nil, err
	}
	defer t.unlock(span)
	if ok {
		return nil, nil
	}
	return nil, t.awaitGrant(ctx, m.Epoch, granted)
}

// noteOrder is called before a truncation or a step of a merge in epoch e.
func (t *replica) noteOrder(e ashlar.Epoch) {
	if len(t.others(e, ashlar.Offline)) > 0 {
		t.orderMissed.Store(true)
	}
}
