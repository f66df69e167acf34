package chunkserver

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Only a replica in a later epoch answers WrongEpoch. It got that epoch from the masters after its registration. I-4, I-17
func TestARecoveryWaitsForAReplicaInAnotherEpochOnlyWhileThePrimaryIsOutdated(t *testing.T) {
	for _, end := range []string{"earlier epoch", "new epoch", "restart"} {
		runInBubble(t, end, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.loseAllPower()
			peer := c.nodes[1]
			refusing := peer.refuse(isMessage[*wire.Adopt])
			peer.start()
			c.eventually("the replica has an epoch", func() bool {
				l := peer.cs.incarnation.Load()
				return l != nil && len(l.all()) > 0 && peer.onlyReplica().epoch() == c.groupNow(1).Epoch
			})
			if end == "earlier epoch" {
				delayClose(t, peer.onlyReplica())
				defer peer.onlyReplica().exit()
				c.nodes[0].start()
				c.mustRead(1, 5, 0, 0, want)
				return
			}
			later := c.groupNow(1)
			later.Epoch += 10
			peer.onlyReplica().configure(later)
			refusing.Store(false)
			c.nodes[0].start()
			if <-time.After(3 * startPatience); !c.nodes[0].cs.disks[0].store.Unverified(1) {
				t.Fatal("an outdated primary has finished its recovery")
			}
			if end == "restart" {
				peer.stop()
				peer.start()
			} else {
				c.change(1, func(g *ashlar.Group) { g.Epoch = later.Epoch - 1 })
			}
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}
