package chunkserver

import (
	"testing"
	"testing/synctest"
)

func TestANewPrimaryListsTheBlocksThatAScrubCouldNotRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.awaitCommits()
		for _, n := range c.nodes {
			n.spoil(3)
		}
		c.scrub(t)
		c.lead(1)
		c.eventually("the chunk is unresolved", func() bool { return c.nodes[1].cs.disks[0].store.Unresolved().Count(1) == 1 })
	})
}
