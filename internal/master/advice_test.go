package master

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These tests cover the problems that last only moments in a real cluster. Their advice has no
// commands.

func TestAdviceForASilentNodeAndALostClientNeedsNoAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, 6*time.Second })
		c.startAll()
		admin := c.administrator()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		admin.Healthy()

		s1.snapshot(func() { s1.autoAck = false }) // The fence stays incomplete.
		c.abandoned("desk", func(*masterconn.Conn) {})
		admin.Problem(wire.ProblemClientLost, "client desk .*\nno action is needed")
		s1.snapshot(func() { s1.autoAck = true })
		s1.ack(c.ctx())
		admin.Healthy()

		s2.stop()
		admin.Problem(wire.ProblemNodeSilent, "node s2 .*\nthe node is marked down")
		admin.Problem(wire.ProblemNodeDown, "node s2 .*\nstart the node")
		c.fakeServerAt("s2", s2.addr, 2, 2)
		admin.Healthy()
	})
}

func TestAdviceForARebuiltMasterEndsTheWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Replicas = 2 })
		admin := c.administrator()
		victim := c.leaderFirst()[1]
		c.flipBit(c.file(victim, "store/IDENTITY"), 30)
		if err := c.running[victim].Scrub(); !errors.Is(err, ashlar.Corrupt) {
			t.Fatalf("scrub: %v", err)
		}
		admin.Problem(wire.ProblemMasterRepaired, "when you restart the node")
		c.down(victim)
		c.up(victim)
		admin.Healthy()
	})
}
