package chunkserver

import (
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// reconcileParallel is the number of a group's interrupted writes that are reconciled at a time.
const reconcileParallel = 8

// takeover performs the steps with which a primary starts an epoch: adopt, reconcile and sendResults.
// Package replication decides their order.
type takeover struct {
	t           *replica
	reconciling chan struct{} // a semaphore of size reconcileParallel
}

// adopt has a member record the epoch and return its writes in flight (I-4). It retries until the epoch
// is over, and reports a member that does not respond.
func (o *takeover) adopt(p peer) {
	t, ctx := o.t, p.job()
	pause := newBackoff()
	began := t.l.s.clk.Now()
	for ctx.Err() == nil {
		t.mu.Lock()
		cfg := *t.sm.Config()
		t.mu.Unlock()
		if cfg.Epoch != p.epoch {
			return
		}
		var h wire.Handover
		err := p.call(ctx, &wire.Adopt{Disk: p.disk, Group: cfg}, &h)
		if err == nil {
			t.l.silences.answered(replicaKey{p.disk, t.group}, t.memberOn(p.disk).Incarnation)
			t.step(nil, func(g *replication.Group) { g.HandedOver(p.disk, p.epoch, &h) })
			return
		}
		if errors.Is(err, ashlar.WrongEpoch) {
			return
		}
		t.l.health.noteFailure(t.group, err)
		if ctx.Err() == nil && t.l.s.clk.Now().Sub(began) > memberTimeout {
			p.fail(err)
		}
		pause.Wait(ctx, t.l.s.clk)
	}
}

// reconcile copies the range of an interrupted write to all in-sync members. It also rewrites the range
// locally, so that its regions carry the epoch.
func (o *takeover) reconcile(a *replication.Action) {
	t, ctx := o.t, o.t.localJob(a.Epoch)
	defer func() {
		if ctx.Err() != nil { // the replicas may still differ, so the write stays in flight (I-4)
			t.exit()
			return
		}
		a.Range.Applied = t.d.store.Inflight().IsApplied(t.group, &a.Range) // a repair may have undone it
		t.step(nil, func(g *replication.Group) { g.Equalised(a.Epoch, &a.Range) })
	}()
	select {
	case o.reconciling <- struct{}{}:
		defer func() { <-o.reconciling }()
	case <-ctx.Done():
		return
	}
	const b = ashlar.BlockSize
	f := &a.Range
	t.d.store.CheckInterrupted(chunkstore.Key{Group: t.group, Layer: f.Layer, Index: f.Chunk}) // before its range is rewritten
	lo, hi := f.Off/b*b, uint64(f.Off)+uint64(f.Len)+b-1
	end := uint32(min(hi/b*b, ashlar.ChunkSizeMax))
	began := t.l.s.clk.Now()
	for off := lo; off < end; off += ashlar.IOMax {
		n := min(end-off, ashlar.IOMax)
		for pause := newBackoff(); ctx.Err() == nil; {
			patient := t.l.s.clk.Now().Sub(began) < startPatience
			if err := o.reconcileRange(ctx, a.Epoch, f, off, n, patient); err == nil {
				break
			} else if ctx.Err() == nil {
				t.l.health.noteFailure(t.group, err)
				t.l.s.log.Warn("cannot reconcile an interrupted write across the replicas; retrying", "group", t.group, "epoch", a.Epoch, "err", err)
			}
			pause.Wait(ctx, t.l.s.clk)
		}
	}
}

func (o *takeover) reconcileRange(ctx context.Context, e ashlar.Epoch, f *wire.Inflight, off, n uint32, patient bool) error {
	t := o.t
	k := chunkstore.Key{Group: t.group, Layer: f.Layer, Index: f.Chunk}
	r, peers := t.repairer(e), t.peers(e)
	r.Settling, r.Patient = true, false
	// The rewrite raises the chunk's content epoch and clears a digest. Lost records need both for their repair.
	if err := unlessDamage(r.LostBlocks(ctx, k)); err != nil {
		return err
	}
	if r.Patient = patient; len(peers) > 0 {
		// Another replica may have merged the lower layer, and then has its data only in this chunk.
		fill := func() error { return t.d.store.Fill(k, off, n, e) }
		err := r.Do(ctx, fill)
		if ashlar.KindOf(err) == ashlar.Corrupt { // the damaged blocks are now recorded as unresolved, and can move
			err = r.Do(ctx, fill)
		}
		if unlessDamage(err) != nil {
			return err
		}
	}
	own, err := r.ReadContent(ctx, k, chunkstore.Region{Off: off, Len: n})
	if err != nil || len(own.List) == 0 {
		return unlessDamage(err) // no in-sync replica can read the chunk
	}
	if own.ChunkSize != 0 {
		if err := unlessDamage(t.d.store.Rewrite(k, own.Blocks, e)); err != nil {
			return err
		}
	}
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, d := range peers {
		wg.Go(func() { errs[i] = r.PushContent(ctx, k, d, own) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// sendResults gives an in-sync member this replica's results of recent writes.
func (o *takeover) sendResults(p peer) {
	t, ctx := o.t, p.job()
	m := &wire.Catchup{Disk: p.disk, Group: t.group, Epoch: p.epoch}
	t.mu.Lock()
	m.Inflight, m.Horizons = t.sm.Results()
	t.mu.Unlock()
	m.Horizons = m.Horizons[:min(len(m.Horizons), wire.InflightMax)]
	for pause := newBackoff(); ctx.Err() == nil; {
		var rep wire.CatchupReply
		err := p.call(ctx, m, &rep)
		if err == nil {
			t.step(nil, func(g *replication.Group) { g.Resolved(p.disk, p.epoch) })
			return
		}
		if errors.Is(err, ashlar.WrongEpoch) {
			return
		}
		pause.Wait(ctx, t.l.s.clk)
	}
}
