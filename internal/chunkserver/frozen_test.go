package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
)

// I-16
func TestAReplicaThatLostPowerRepairsAChunkThatOnlyItHasPruned(t *testing.T) {
	runSkewScenarios(t, "prune 10 file:1:5 power:0", "prune 10 both:1:5 power:0")
}

// I-16
func TestTheProofOfAFreezeSurvivesASecondRestart(t *testing.T) {
	runSkewScenarios(t, "prune 10 file:1:5 power-restart:0", "prune 10 file:1:5 power-twice:0")
}

// I-15
func TestRotInALayerThatIsMergedAwayIsNotAcceptedAsTorn(t *testing.T) {
	runSkewScenarios(t, "unhide 01 both:0:10 blocks:1:10 blackout:1 repair:1:10 wait")
}

// I-15
func TestAReplicaThatLostAWriteAfterAnUnfinishedFreezeIsNoSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		if err := c.nodes[1].cs.disks[0].store.Freeze(1, 5, 2, []ashlar.LayerID{10}); err != nil {
			t.Fatal(err)
		}
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		c.awaitCommits()
		c.nodes[1].losePower()
		c.dead(1)
		c.freeze(5, 10)
		c.nodes[0].damageChunk(t, 5, "file")
		c.rejoin(1, 2)
		c.wantUnreadable(10, 0)
	})
}
