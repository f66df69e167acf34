package chunkserver

import (
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An older release answers Unsupported. I-16
func TestARepairContinuesIfAReplicaDoesNotDescribeItsPowerLoss(t *testing.T) {
	for _, refusal := range []error{ashlar.Unsupported, ashlar.NotReady} {
		runInBubble(t, refusal.Error(), func(t *testing.T) {
			var asked atomic.Bool
			c := newTestbedWith(t, 3, func(n *node) {
				n.intercept = func(m wire.Message) error {
					if !isMessage[*wire.ReadPowerLoss](m) {
						return nil
					}
					asked.Store(true)
					return refusal
				}
			})
			want := c.makeGroupWithData(0, 1, 2)
			c.awaitCommits()
			c.leave(2)
			c.nodes[0].damageChunk(t, 5, "blocks")
			c.nodes[1].damageChunk(t, 5, "blank")
			c.wantUnreadable(5, 0)
			c.rejoin(2, 3)
			c.mustRead(1, 5, 0, 0, want)
			if !asked.Load() {
				t.Error("no replica was asked")
			}
		})
	}
}
