package chunkserver

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// mergeWithoutWaiting merges on node 0 as an older release does, which lists no uncompared disks.
func (c *testbed) mergeWithoutWaiting(lower, upper ashlar.LayerID) {
	c.mustRead(1, 98, 0, 0, make([]byte, 4096)) // the recovery has ended
	store := c.nodes[0].cs.disks[0].store
	if err := chunkstore.SetUncompared(store, 1, false, chunkstore.Uncompared(store, 1)...); err != nil {
		c.tb.Fatal(err)
	}
	c.merge(lower, upper)
}

// I-17
func TestAMergeAfterACatalogRebuildContinuesWhenTheAbsentDiskIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSectorRun(t, "2 snapshot leave:1 catalog:0 retire:1 power:0 power:1")
		merge := func() error {
			return r.askPrimary(&wire.Merge{Group: 1, Epoch: r.groupNow(1).Epoch, Layer: r.lower[0], Into: r.top, Term: 1}, new(wire.MergeReply))
		}
		if err := merge(); err == nil || ashlar.KindOf(err).Retryable() || !strings.Contains(err.Error(), "rebuilt without disk 2") {
			t.Fatalf("the merge does not report the absent disk as a lasting failure: %v", err)
		}
		r.leader.locked(func() { r.leader.health.removed = []ashlar.DiskID{2} })
		if err := merge(); err != nil {
			t.Fatal(err)
		}
	})
}

// A later outage of that disk must not delay merges. I-17
func TestAllReplicasForgetAnUncomparedDiskAfterItsReturn(t *testing.T) {
	for _, scenario := range []string{"2 leave:1 catalog:0 return", "3 leave:1 leave:2 catalog:0 return return", "2 leave:1 catalog:0 retire:1 return"} {
		runInBubble(t, scenario, func(t *testing.T) {
			r := startSectorRun(t, scenario)
			<-time.After(offerEvery)
			r.lead(1)
			r.awaitIdle()
			for _, n := range r.nodes {
				if disks := chunkstore.Uncompared(n.cs.disks[0].store, 1); disks != nil {
					t.Errorf("%s still waits for the disks %v", n.name, disks)
				}
			}
		})
	}
}
