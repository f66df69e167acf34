package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// adopt has a member record the epoch and hand over what it noted (I-4). It
// is repeated until the epoch is over; a member that does not answer is
// reported.
func (t *replica) adopt(a *replication.Action) {
	ctx := t.job(a.Disk, a.Epoch)
	pause := newBackoff()
	began := t.l.s.clk.Now()
	for ctx.Err() == nil {
		t.mu.Lock()
		cfg := *t.sm.Config()
		t.mu.Unlock()
		if cfg.Epoch != a.Epoch {
			return
		}
		var h wire.Handover
		err := t.call(ctx, a.Disk, a.Epoch, &wire.Adopt{Disk: a.Disk, Group: cfg}, &h)
		if err == nil {
			t.l.silences.answered(replicaKey{a.Disk, t.group}, t.memberOn(a.Disk).Incarnation)
			t.step(nil, func(g *replication.Group) { g.HandedOver(a.Disk, a.Epoch, &h) })
			return
		}
		if errors.Is(err, ashlar.WrongEpoch) {
			return
		}
		t.l.health.noteFailure(t.group, err)
		if ctx.Err() == nil && t.l.s.clk.Now().Sub(began) > memberTimeout {
			t.failed(a.Disk, a.Epoch, err)
		}
		pause.Wait(ctx, t.l.s.clk)
	}
}

// equalise gives one range the same content on every in-sync member: this
// one's. It is written here again too, so that its regions carry the epoch.
func (t *replica) equalise(a *replication.Action) {
	ctx := t.job(t.d.number(), a.Epoch)
	defer func() {
		if ctx.Err() != nil { // the replicas may still differ, so the write stays in flight (I-4)
			t.exit()
			return
		}
		a.Range.Applied = t.d.store.Inflight().IsApplied(t.group, &a.Range) // a repair may have undone it
		t.step(nil, func(g *replication.Group) { g.Equalised(a.Epoch, &a.Range) })
	}()
	select {
	case t.equalising <- struct{}{}:
		defer func() { <-t.equalising }()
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
			if err := t.equaliseRange(ctx, a.Epoch, f, off, n, patient); err == nil {
				break
			} else if ctx.Err() == nil {
				t.l.health.noteFailure(t.group, err)
				t.l.s.log.Warn("cannot reconcile an interrupted write across the replicas; retrying", "group", t.group, "epoch", a.Epoch, "err", err)
			}
			pause.Wait(ctx, t.l.s.clk)
		}
	}
}

func (t *replica) equaliseRange(ctx context.Context, e ashlar.Epoch, f *wire.Inflight, off, n uint32, patient bool) error {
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

// export reads blocks of the local disk as a Copy under an epoch.
func (t *replica) export(layer ashlar.LayerID, chunk, off, n uint32, e ashlar.Epoch) (*wire.Copy, error) {
	k := chunkstore.Key{Group: t.group, Layer: layer, Index: chunk}
	c := &wire.Copy{Group: t.group, Epoch: e, Layer: layer, Chunk: chunk, Off: off}
	info, ok, err := t.d.store.Info(k)
	if err != nil {
		return nil, err
	}
	if ok && info.Damaged {
		return nil, ashlar.E("export", ashlar.Corrupt, k.String(), &chunkstore.Damage{Key: k, Regions: []chunkstore.Region{{Len: ashlar.ChunkSizeMax}}, Header: true})
	}
	if ok {
		c.ChunkSize, c.Origin = info.ChunkSize, info.Origin
		n = min(n, info.ChunkSize-min(off, info.ChunkSize))
	}
	if n == 0 {
		return c, nil
	}
	if c.States, c.Sums, c.Data, err = t.d.store.Export(k, off, n, make([]byte, n)); err != nil {
		return nil, err
	}
	c.End, err = t.d.store.End(k, off, n)
	return c, err
}

// resolve gives an in-sync member the results that this one has.
func (t *replica) resolve(a *replication.Action) {
	ctx := t.job(a.Disk, a.Epoch)
	m := &wire.Catchup{Disk: a.Disk, Group: t.group, Epoch: a.Epoch}
	t.mu.Lock()
	m.Inflight, m.Horizons = t.sm.Results()
	t.mu.Unlock()
	m.Horizons = m.Horizons[:min(len(m.Horizons), wire.InflightMax)]
	for pause := newBackoff(); ctx.Err() == nil; {
		var rep wire.CatchupReply
		err := t.call(ctx, a.Disk, a.Epoch, m, &rep)
		if err == nil {
			t.step(nil, func(g *replication.Group) { g.Resolved(a.Disk, a.Epoch) })
			return
		}
		if errors.Is(err, ashlar.WrongEpoch) {
			return
		}
		pause.Wait(ctx, t.l.s.clk)
	}
}

func (t *replica) epoch() ashlar.Epoch {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Epoch()
}

// sortKeys orders chunk keys.
func sortKeys(keys []wire.ChunkKey) {
	slices.SortFunc(keys, func(a, b wire.ChunkKey) int {
		switch {
		case a.Layer != b.Layer && a.Layer < b.Layer, a.Layer == b.Layer && a.Index < b.Index:
			return -1
		case a == b:
			return 0
		}
		return 1
	})
}

func (t *replica) subject() string { return fmt.Sprintf("pg %d epoch %d", t.group, t.epoch()) }
