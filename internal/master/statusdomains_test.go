package master

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestMastersWithoutDisksThatShareARackAreReportedUntilOneMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		racks := map[string]string{"m1": "r1", "m2": "r1", "m3": "r2"}
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.Replicas, cfg.Rack, cfg.Lease, cfg.Dead = 2, racks[cfg.Name], time.Minute, 2*time.Minute
		})
		c.startAll()
		c.fakeServer("s1", 1, 1)
		c.fakeServer("s2", 1, 2)
		c.well() // no pool relies on racks yet

		c.do(c.dial("admin"), &wire.SetPool{Name: "default", Update: true, Domain: ashlar.DomainRack}, nil)
		a := c.administrator()
		a.Problem(wire.ProblemMastersShareRack, "masters m1, m2 are in rack r1")
		eventually(t, "the cluster is degraded, with nothing to wait for", func() bool {
			s := c.status()
			return s.Health == placement.StateDegraded && s.Settled
		})

		c.stop("m2")
		racks["m2"] = "r3"
		c.start(c.peer("m2"))
		a.Healthy()
	})
}
