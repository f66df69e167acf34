package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The repair of one pool is paused. Other pools are made redundant again meanwhile, and that one
// when it goes on.
func TestAPausedPoolHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		const paused = 3 * resyncParallel // groups; one more is in another pool
		for id := ashlar.PGID(1); id <= paused+1; id++ {
			c.makeGroup(id, 0, 1)
			if id <= paused {
				c.change(id, func(g *ashlar.Group) { g.Pool = 1 })
			}
			c.mustWrite(id, 5, 0, 0, pattern(4096, 1))
		}
		rule := func(r ...wire.PoolRule) {
			c.leader.mu.Lock()
			defer c.leader.mu.Unlock()
			c.leader.rules = r
			c.leader.bump()
		}
		rule(wire.PoolRule{Pool: 1, Paused: true})
		c.eventually("paused", func() bool { return (*c.nodes[0].cs.incarnation.Load().rules.Load())[1].Paused })
		c.nodes[1].kill()
		c.dead(1)
		for id := ashlar.PGID(1); id <= paused+1; id++ {
			c.mustWrite(id, 5, 0, 0, pattern(4096, 2))
		}
		c.nodes[1].start()
		c.eventually("catch-ups of the paused pool have come to data", func() bool {
			e, begun := &c.nodes[0].cs.incarnation.Load().estimates, 0
			e.mu.Lock()
			defer e.mu.Unlock()
			for k, x := range e.by {
				if x.known && k.group <= paused {
					begun++
				}
			}
			return begun >= resyncParallel
		})
		c.state(paused+1, 1, ashlar.Offline)
		c.mustWrite(paused+1, 5, 0, 0, pattern(4096, 3))
		c.state(paused+1, 1, ashlar.Syncing)
		c.eventually("the other pool is redundant", func() bool { return c.inSync(paused+1) == 2 })
		for id := ashlar.PGID(1); id <= paused; id++ {
			if n := c.inSync(id); n != 1 {
				t.Errorf("group %d has %d copies although its repair is paused", id, n)
			}
		}
		rule()
		for id := ashlar.PGID(1); id <= paused; id++ {
			c.eventually("the paused pool is redundant", func() bool { return c.inSync(id) == 2 })
		}
	})
}
