package chunkserver

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// One block that can not be copied must not have all others copied again and again.
func TestACatchUpThatFailedGoesOnWhereItWas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Hour })
		c.makeGroup(1, 0, 1)
		c.nodes[1].kill()
		c.dead(1)
		const n = 256 << 10
		for i := range uint32(4) {
			c.mustWrite(1, 5, i, 0, pattern(n, byte(i+1)))
		}
		const block = 100 // of the last chunk, and of no other
		want := pattern(4096, 7)
		c.mustWrite(1, 5, 3, block*4096, want)
		c.nodes[0].spoil(block) // nobody has a good copy: the copying fails there
		c.nodes[1].start()
		first := c.nodes[0].cs
		l, err := first.current()
		if err != nil {
			t.Fatal(err)
		}
		defer l.leave()
		c.eventually("it was tried five times", func() bool { return l.passes.Load() >= 5 })
		if got := first.synced.Load(); got > 4*n+64<<10 {
			t.Fatalf("%d bytes were sent for %d: it starts over", got, 4*n)
		}
		c.mustWrite(1, 5, 3, block*4096, want) // all of the block: it is whole again
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		if got := first.synced.Load(); got > 5*n+128<<10 {
			t.Errorf("%d bytes were sent in all for %d", got, 4*n+4096)
		}
		c.change(1, func(g *ashlar.Group) { g.Members[0], g.Members[1] = g.Members[1], g.Members[0] })
		for i := range uint32(4) {
			c.mustRead(1, 5, i, 0, pattern(n, byte(i+1)))
		}
		c.mustRead(1, 5, 3, block*4096, want)
	})
}

// A member that receives much syncs it while more comes: what it would leave for its end
// holds up the group then.
func TestWhatACatchUpBringsIsSyncedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, most = 32, syncEvery + syncEvery/2 // MiB, and bytes: a sync takes its time to begin
		var mu sync.Mutex
		written, synced := 0, 0
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name != "n2" {
				return
			}
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				switch {
				case !strings.HasPrefix(op.Path, "disk/chunks/"):
				case op.Kind&errfs.Write != 0:
					written += op.Len
				case op.Kind&errfs.Sync != 0 && synced == 0:
					synced = written
				}
				return nil
			})
		})
		c.makeGroup(1, 0)
		for i := range uint32(n) {
			c.mustWrite(1, 5, i, 0, pattern(1<<20, byte(i)))
		}
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.leader.byName["n2"].disks[0], State: ashlar.Syncing})
		})
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		mu.Lock()
		defer mu.Unlock()
		if written < n<<20 || synced == 0 || synced > most {
			t.Errorf("%d bytes were written, and the first sync came after %d, want at most %d", written, synced, most)
		}
	})
}
