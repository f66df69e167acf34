package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
)

// Two nodes do not reach each other, and both reach the masters: they are told so by
// the primary, for as long as it lasts.
func TestThePrimaryTellsOfAMemberThatDoesNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r relay
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n1" {
				n.out = &r
			}
		})
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		silent := func() (ms uint64) {
			c.leader.mu.Lock()
			defer c.leader.mu.Unlock()
			for _, s := range c.leader.silent["n1"] {
				if s.Group == 1 && s.Disk == c.nodes[1].cs.disks[0].number() {
					ms = max(ms, s.Ms)
				}
			}
			return ms
		}
		if ms := silent(); ms != 0 {
			t.Fatalf("a member that answers is silent for %d ms", ms)
		}
		r.hold()
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2)) // without it
		c.state(1, 1, ashlar.Syncing)
		c.eventually("the masters know", func() bool { return silent() > 0 })
		was := silent()
		c.eventually("it goes on", func() bool { return silent() > was+2000 })
		r.lose()
		c.eventually("it is brought up to date", func() bool { return c.inSync(1) == 2 })
		c.eventually("it is not silent any more", func() bool { return silent() == 0 })
	})
}
