package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica can miss a step of a merge, and still be in sync in later epochs, because its lower chunk
// has the data. The label of the merged chunk then no longer says that the replica lacks it. So before
// a resync takes a lower chunk away from the member, the primary labels its upper chunk again. I-5

// overlapsPage is the number of stack records that one FindOverlaps asks about.
const overlapsPage = 1024

// relabelOver is called before the member removes chunks. It covers a merge that has not ended here.
func (c *chunkRemover) relabelOver(lower []wire.ChunkKey, since ashlar.Epoch) error {
	for _, k := range lower {
		// A layer is merged only if exactly one layer lies over it.
		if layers := c.t.d.store.NearestOver(c.t.group, k.Layer, 2); len(layers) == 2 {
			if err := c.relabel(wire.ChunkKey{Layer: layers[1], Index: k.Index}, since); err != nil {
				return err
			}
		}
	}
	return nil
}

// relabelUnstacked is called before the member stores stack records. It covers a merge that has ended here.
func (c *chunkRemover) relabelUnstacked(stacks []wire.Stacked, since ashlar.Epoch) error {
	missed := false
	for len(stacks) > 0 && since > 0 && !c.older {
		req, rep := &wire.FindOverlaps{Attempt: c.attempt(), Stacks: stacks[:min(len(stacks), overlapsPage)]}, new(wire.FindOverlapsReply)
		if err := c.call(req, rep); err != nil {
			return err
		}
		if err := c.checkProgress(int(rep.Done), len(req.Stacks)); err != nil {
			return err
		}
		for _, k := range rep.Chunks {
			if err := c.relabel(k, since); err != nil {
				return err
			}
		}
		stacks, missed = stacks[rep.Done:], missed || len(rep.Chunks) > 0
	}
	if !missed {
		return nil
	}
	// The member's old stack records say which of its layers can repair these chunks (I-16).
	for _, u := range c.t.d.store.Unresolved().In(c.t.group) {
		if err := c.repairLost(c.t.key(u.ChunkKey)); err != nil {
			return err
		}
	}
	return nil
}

// repairLost repairs a chunk's header, and its blocks that are unresolved or have damaged records. Damage may remain.
func (c *chunkRemover) repairLost(k chunkstore.Key) error {
	return unlessDamage(c.t.withChunk(c.ctx, k, c.epoch, func() error {
		r := c.repairer()
		if err := r.Header(c.ctx, k); err != nil {
			return err
		}
		return r.LostBlocks(c.ctx, k)
	}))
}

// relabel labels a chunk as changed in this epoch, unless all of it has changed after since.
func (c *chunkRemover) relabel(ck wire.ChunkKey, since ashlar.Epoch) error {
	k := c.t.key(ck)
	// A damaged record hides its label, and the member's lower chunk may be the only source of its blocks (I-16).
	if err := c.repairLost(k); err != nil {
		return err
	}
	used, err := c.t.d.store.ChangedRegions(k, 0)
	if err == nil {
		err = c.copier.touchUnlessNewer(k, used, since)
	}
	if errors.Is(err, ashlar.Corrupt) && c.copier.waited(k, true) { // the member gets the chunk as damaged, or it would have holes
		c.extra = append(c.extra, ck)
		return nil
	}
	return err
}

// handleFindOverlaps looks at the first chunks of each lower layer only. A step of a merge begins
// when all in-sync replicas have made the earlier ones, so such a replica lacks at most one.
func (s *Server) handleFindOverlaps(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FindOverlaps)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		rep, began := new(wire.FindOverlapsReply), s.clk.Now()
		for _, next := range m.Stacks[:min(len(m.Stacks), overlapsPage)] {
			if own, _ := t.d.store.Stacked(t.group, next.Layer); own.Parent != 0 && own.Parent != next.Parent {
				lower, err := t.d.store.ChunksOf(t.group, own.Parent, 0, takeMax)
				if err != nil {
					return nil, err
				}
				for _, i := range lower { // even without an upper chunk here, because a client may create one
					rep.Chunks = append(rep.Chunks, wire.ChunkKey{Layer: next.Layer, Index: i})
				}
			}
			if rep.Done++; s.clk.Now().Sub(began) > stepTime {
				break
			}
		}
		return rep, t.d.store.Failed()
	})
}
