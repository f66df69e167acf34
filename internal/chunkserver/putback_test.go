package chunkserver

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Each registration of a disk has a higher number than the last, be it by one process or by
// the next. A disk that is put back to what it had been comes with one that was used.
func TestADiskThatWasPutBackComesWithAUsedNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n, f := c.nodes[0], c.leader
		registered := func(times int) wire.Life {
			t.Helper()
			var lives []wire.Life
			c.eventually("registered", func() bool {
				f.mu.Lock()
				defer f.mu.Unlock()
				lives = slices.Clone(f.lives)
				return len(lives) == times
			})
			return lives[times-1]
		}
		want := func(times int, number uint32) wire.Life {
			t.Helper()
			l := registered(times)
			if l.N != number {
				t.Errorf("registration %d has number %d, want %d", times, l.N, number)
			}
			return l
		}
		want(1, 1)
		c.eventually("it serves", func() bool { return n.cs.incarnation.Load() != nil })
		f.mu.Lock()
		f.byName[n.name].session = 0 // is lost
		f.bump()
		f.mu.Unlock()
		want(2, 2)
		c.eventually("it serves", func() bool { return n.cs.incarnation.Load() != nil })
		n.stop()
		image := n.fs.CrashClone(nil)
		n.start()
		last := want(3, 3)
		n.stop()
		n.fs = image
		n.start()
		if got := want(4, 3); got == last {
			t.Error("it is taken for the registration before")
		}
		c.eventually("it serves", func() bool { return n.cs.incarnation.Load() != nil })
		n.stop()
		n.start()
		want(5, 4) // it went on from there
	})
}

// A disk is put back to what it had been in the middle of an epoch, and another member has
// what was written later in that: all of it is sent, not what changed in later epochs. I-5
// Be it that its node was started again in between, or only that time went by.
func TestADiskThatWasPutBackIsSentEverything(t *testing.T) {
	for _, started := range []bool{true, false} {
		runInBubble(t, fmt.Sprintf("started in between %v", started), func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) {
				if !started {
					n.aging = 20 * time.Millisecond
				}
			})
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(8192, 1))
			n := c.nodes[1]
			back := func() {
				t.Helper()
				n.start()
				c.eventually("in-sync again", func() bool { return n.cs.incarnation.Load() != nil && c.inSync(1) == 2 })
			}
			synctest.Wait() // the clone reads the node's shared memory
			image := n.fs.KillClone()
			then := n.cs.disks[0].store.Life().N
			c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
			if started {
				n.kill()
				back()
			}
			c.eventually("the disk is older", func() bool {
				c.leader.mu.Lock()
				defer c.leader.mu.Unlock()
				return c.leader.last[n.cs.disks[0].number()].N > then || started
			})
			n.kill()
			n.fs = image
			back()
			c.lead(1)
			c.mustRead(1, 5, 0, 0, pattern(4096, 2))
			c.mustRead(1, 5, 0, 4096, pattern(8192, 1)[4096:])
		})
	}
}

// The last in-sync member takes a write that no other member has. A snapshot of its disk from
// before that must be recognized, however new it is.
func TestTheNumberOfADiskRisesWhenItIsWrittenAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		d := c.nodes[0].cs.disks[0]
		c.nodes[1].stop()
		c.dead(1)
		then := d.store.Life().N
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		c.eventually("the masters know a higher number", func() bool {
			c.leader.mu.Lock()
			defer c.leader.mu.Unlock()
			return c.leader.last[d.number()].N > then
		})
	})
}
