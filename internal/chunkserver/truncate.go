package chunkserver

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// removalTime is how long a member removes chunks for one request. If chunks are left, it answers Busy,
// and the masters repeat the request. The next step continues at the first chunk that is left.
const removalTime = 250 * time.Millisecond

// truncation is one request to raise a layer's generation, and to truncate or freeze the layer (I-10).
type truncation struct {
	t *replica
	*wire.Cut
}

func (s *Server) handleCut(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Cut)
	apply := func(t *replica) error { return truncation{t, m}.apply() }
	return s.runCommand(ctx, command{m, m.Disk, m.Group, m.Epoch, m.Term}, apply, func(ctx context.Context, t *replica) (wire.Message, error) {
		return nil, truncation{t, m}.run(ctx)
	})
}

// run waits for the layer's writes in flight, and has every member apply the truncation. The writes that
// are queued behind it then have a lower generation, and are refused.
func (m truncation) run(ctx context.Context) error {
	t := m.t
	if err := m.checkWriteMin(); err != nil {
		return err
	}
	done := func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.layers.isRaised(m.Layer, m.Gen) || t.layers.isDeleted(m.Layer)
	}
	remote := func(d ashlar.DiskID) wire.Message {
		c := *m.Cut
		c.Disk = d
		return &c
	}
	local := func() error {
		if m.Truncate {
			t.layers.truncating.Store(m.Layer, m.Cut)
		}
		return m.apply()
	}
	err := t.onAll(ctx, m.Epoch, layerSpans(m.Layer), done, local, remote)
	if ashlar.KindOf(err) != ashlar.Busy { // after any other error, a repair may be what the truncation needs
		t.layers.truncating.CompareAndDelete(m.Layer, m.Cut)
	}
	if err == nil {
		t.mu.Lock()
		t.layers.noteRaised(m.Layer, m.Gen)
		t.mu.Unlock()
		err = m.checkWriteMin()
	}
	return err
}

// checkWriteMin treats a truncation like a write. A freeze changes no data, so it needs only one replica.
func (m truncation) checkWriteMin() error {
	if !m.Truncate {
		return nil
	}
	return m.t.checkWriteMin()
}

// apply truncates the layer on this replica. It records the generation last, as proof of completion.
//
// A repeated request is applied again. Until all members have finished, this one may accept writes of the
// older generation in a later epoch. The changed regions get the next epoch, so a resync sends them to an
// in-sync member that has missed the truncation.
func (m truncation) apply() error {
	t := m.t
	gen, superseded := t.target.generationFor(m.Cut)
	if superseded {
		return nil // a later truncation has finished
	}
	if len(m.Heads) > 0 {
		if err := t.d.store.Freeze(m.Group, m.Layer, gen, m.Heads); err != nil || gen == m.Gen {
			return err
		}
		return t.target.recordGeneration(m.Cut, true)
	}
	if m.Truncate {
		for _, c := range m.Cuts {
			if err := m.repairKept(c); err != nil {
				return unavailableAsDamage(t, err)
			}
		}
		t.noteOrder(m.Epoch)
		t.layers.unfinished.Store(m.Layer, partialRemoval{m.Gen, m.From})
		cut := func() error { return t.d.store.Cut(m.Group, m.Layer, m.From, m.Cuts, m.Epoch+1, removalTime) }
		if err := changeOverBadSectors(t, t.repairer(m.Epoch), cut); err != nil {
			return unavailableAsDamage(t, err)
		}
	}
	if err := t.target.recordGeneration(m.Cut, gen != m.Gen); err != nil {
		return err
	}
	t.layers.unfinished.CompareAndDelete(m.Layer, partialRemoval{m.Gen, m.From})
	for _, c := range m.Cuts { // a copy that was truncated earlier may be sufficient now
		if k := (chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: c.Chunk}); t.d.store.Unresolved().Has(k) {
			t.repairs.add(k)
		}
	}
	return nil
}

// repairKept repairs the records that a truncation keeps, and the block in which it ends. An unresolved block
// is truncated by its repair.
func (m truncation) repairKept(c wire.ChunkCut) error {
	t := m.t
	if c.Len == 0 {
		return nil
	}
	k, buf := chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: c.Chunk}, make([]byte, ashlar.BlockSize)
	ctx := t.localJob(m.Epoch)
	err := t.withRepair(ctx, m.Epoch, func() error {
		if err := repairRecords(t, k, chunkstore.Region{Len: c.Len}, nil, m.Epoch); err != nil || c.Len%ashlar.BlockSize == 0 {
			return err
		}
		_, _, err := t.d.store.Read(k, c.Len-c.Len%ashlar.BlockSize, ashlar.BlockSize, buf)
		return err
	})
	if ctx.Err() != nil || ashlar.KindOf(err).Retryable() {
		return err
	}
	return nil // the truncation meets any other error again
}
