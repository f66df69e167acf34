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
		if err := c.asMaster(t.Context(), c.nodes[0].addr, step, nil); err != nil || primary.layers.isDeleting(5) {
			t.Errorf("the deletion has not ended: %v", err)
		}
	})
}
