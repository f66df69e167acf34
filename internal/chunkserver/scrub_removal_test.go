package chunkserver

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A slow member needs more steps for a deletion than the primary.
func TestAScrubLeavesALayerAloneBetweenTheStepsOfItsDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		var fast atomic.Bool
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.DeleteLayers](m) && !fast.Load() {
				return ashlar.Busy
			}
			return nil
		}
		c.rejoin(1, 2)
		primary, k := c.nodes[0].onlyReplica(), chunkstore.Key{Group: 1, Layer: 5}
		step := &wire.DeleteLayers{Group: 1, Epoch: primary.epoch(), Layers: []ashlar.LayerID{5}, Term: 1}
		wantKind(t, c.asMaster(t.Context(), c.nodes[0].addr, step, nil), ashlar.Busy)
		if r, err := primary.scrubChunk(k, step.Epoch); err != nil || r.Damaged > 0 || primary.d.store.Has(k) {
			t.Errorf("the scrub returns %+v, %v; the chunk is back: %v", r, err, primary.d.store.Has(k))
		}
		fast.Store(true)
		err := c.asMaster(t.Context(), c.nodes[0].addr, step, nil)
		if removing, _ := primary.layers.isRemoving(k, step.Epoch); err != nil || removing {
			t.Errorf("the deletion has not ended: %v", err)
		}
	})
}

func TestAScrubWaitsBetweenTheStepsOfATruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 1, 0, want)
		c.mustSync(5)
		c.leave(1)
		var fast atomic.Bool
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.Cut](m) && !fast.Load() {
				return ashlar.Busy
			}
			return nil
		}
		c.rejoin(1, 2)
		primary, kept, removed := c.nodes[0].onlyReplica(), chunkstore.Key{Group: 1, Layer: 5}, chunkstore.Key{Group: 1, Layer: 5, Index: 1}
		step := &wire.Cut{Group: 1, Epoch: primary.epoch(), Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 4096}}}
		wantKind(t, c.asMaster(t.Context(), c.nodes[0].addr, step, nil), ashlar.Busy)
		if r, err := primary.scrubChunk(removed, step.Epoch); err != nil || r.Damaged > 0 || primary.d.store.Has(removed) {
			t.Errorf("the scrub of the removed chunk returns %+v, %v; the chunk is back: %v", r, err, primary.d.store.Has(removed))
		}
		if r, err := primary.scrubChunk(kept, step.Epoch); ashlar.KindOf(err) != ashlar.NotReady {
			t.Errorf("the scrub of the shortened chunk returns %+v, %v, want a temporary error", r, err)
		}
		c.nodes[0].overwrite(t, testDataOff, pattern(512, 1))
		primary.repairs.add(kept)
		synctest.Wait()
		fast.Store(true)
		if err := c.asMaster(t.Context(), c.nodes[0].addr, step, nil); err != nil {
			t.Fatal(err)
		}
		c.wantStored(5, want[:4096], 0) // the scheduled repair has waited
		if r, err := primary.repairChunk(t.Context(), kept, step.Epoch); err != nil || r.Damaged > 0 {
			t.Errorf("after the truncation, the repair returns %+v, %v", r, err)
		}
	})
}
