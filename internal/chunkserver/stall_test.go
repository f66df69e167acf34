package chunkserver

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// hasty is a clock on which the periods that a disk is watched by are short. A stall is then
// detected before periodic work can wait for a mutex of the stalled disk, which would stop the
// bubble's clock.
type hasty struct{ clock.Clock }

const hastyPeriod = 40 * time.Millisecond

func (h hasty) NewTicker(d time.Duration) clock.Ticker {
	if d == stallPeriod {
		d = hastyPeriod
	}
	return h.Clock.NewTicker(d)
}

// stuckFS is a disk on which whatever changes it stalls below a path, between stall
// and release.
type stuckFS struct {
	vfs.FS
	mu      sync.Mutex
	under   string
	release chan struct{}
	err     error // of the syncs that were held up
	held    int
}

// sticky gives a node such disks.
func sticky(n *node) *stuckFS {
	s := &stuckFS{}
	s.FS = errfs.Wrap(n.fs, func(op errfs.Op) error {
		s.mu.Lock()
		release, err := s.release, s.err
		if release == nil || op.Kind&errfs.Mutation == 0 || !strings.HasPrefix(op.Path, s.under+"/") {
			s.mu.Unlock()
			return nil
		}
		s.held++
		s.mu.Unlock()
		<-release
		if op.Kind&errfs.Sync != 0 {
			return err
		}
		return nil
	})
	n.shown, n.clk = s, hasty{n.clk}
	return s
}

// Finished implements vfs.Counter: it finishes nothing.
func (s *stuckFS) Finished(string) func() uint64 { return func() uint64 { return 0 } }

func (s *stuckFS) stall(under string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.under, s.err, s.release = under, err, make(chan struct{})
}

func (s *stuckFS) answer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release != nil {
		close(s.release)
		s.release = nil
	}
}

func (s *stuckFS) holds() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held
}

// Whichever member's disk stalls, writes go on without it, what it was writing lands
// on nobody's later write, and it is in-sync again when it answers.
func TestADiskThatStallsIsLeftOutUntilItAnswers(t *testing.T) {
	for victim, name := range []string{"the primary's", "a member's"} {
		runInBubble(t, name, func(t *testing.T) {
			var s *stuckFS
			c := newTestbedWith(t, 2, func(n *node) {
				if n.name == fmt.Sprintf("n%d", victim+1) {
					s = sticky(n)
				}
			})
			t.Cleanup(s.answer)
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
			s.stall("disk", nil)
			c.mustWrite(1, 5, 0, 0, pattern(64<<10, 2))
			if s.holds() == 0 {
				t.Fatal("nothing was held up")
			}
			c.mustWrite(1, 5, 0, 0, pattern(64<<10, 3))
			c.mustRead(1, 5, 0, 0, pattern(64<<10, 3))
			if n := c.inSync(1); n != 1 {
				t.Fatalf("%d members in-sync while one of two stalls", n)
			}
			c.leader.mu.Lock()
			told := append([]wire.ReportDisk(nil), c.leader.failures...)
			c.leader.mu.Unlock()
			if len(told) != 1 || !strings.HasPrefix(told[0].Reason, wire.StalledPrefix) {
				t.Fatalf("the masters were told %+v", told)
			}
			s.answer()
			c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
			other := 1 - victim
			c.nodes[other].kill()
			c.dead(other)
			c.mustRead(1, 5, 0, 0, pattern(64<<10, 3))
		})
	}
}

// What a lost session had is not kept from others until a disk answers on which a write
// of it hangs.
func TestAFenceWaitsForNoDiskThatStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *stuckFS
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n1" {
				s = sticky(n)
			}
		})
		t.Cleanup(s.answer)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4<<10, 1))
		s.stall("disk", nil)
		late := make(chan error, 1)
		go func() { late <- c.write(1, 5, 0, 0, pattern(4<<10, 2)) }()
		c.eventually("held up", func() bool { return s.holds() > 0 })
		c.fence(c.sid)
		if err := <-late; err == nil {
			t.Error("a write of a lost session was acknowledged")
		}
		s.answer()
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
	})
}

// A sync that fails in the end is what a failed disk looks like: nobody knows what it
// lost (I-8).
func TestADiskThatFailsAfterItStalledStaysOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *stuckFS
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n2" {
				s = sticky(n)
			}
		})
		t.Cleanup(s.answer)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4<<10, 1))
		s.stall("disk", syscall.EIO)
		d := c.nodes[1].cs.disks[0]
		held := make(chan error, 1)
		go func() { held <- d.store.SyncGroup(1) }()
		c.eventually("given up", func() bool { return d.failed() != nil })
		if text := d.info().Error; !strings.HasPrefix(text, wire.StalledPrefix) {
			t.Errorf("a disk that stalls says %q", text)
		}
		s.answer()
		if err := <-held; err == nil {
			t.Error("a failed sync was believed")
		}
		c.eventually("failed", func() bool { return !strings.HasPrefix(d.info().Error, wire.StalledPrefix) })
		if text := d.info().Error; !strings.Contains(text, syscall.EIO.Error()) {
			t.Errorf("a disk that failed says %q", text)
		}
		c.mustWrite(1, 5, 0, 0, pattern(4<<10, 2))
		if c.nodes[1].cs.disks[0] != d || c.inSync(1) != 1 {
			t.Error("it was taken back")
		}
		c.nodes[1].kill() // it would not be closed without that error
		c.nodes[1].start()
	})
}

// A node whose session is lost while one of its disks stalls serves with the others,
// and a stop of it closes them.
func TestADiskThatStallsHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *stuckFS
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n1" {
				s = sticky(n)
				n.disks = []DiskConfig{{Path: "disk"}, {Path: "other"}}
			}
		})
		t.Cleanup(s.answer)
		c.makeGroup(1, 0) // on the disk that goes on
		c.makeGroup(2, 0)
		c.change(2, func(g *ashlar.Group) { g.Members[0].Disk = c.leader.byName["n1"].disks[1] })
		c.mustWrite(1, 5, 0, 0, pattern(4<<10, 1))
		c.mustWrite(2, 5, 0, 0, pattern(4<<10, 1))
		s.stall("other", nil)
		late := make(chan error, 1)
		go func() { late <- c.write(2, 5, 0, 0, pattern(4<<10, 2)) }()
		c.eventually("held up", func() bool { return s.holds() > 0 })
		c.leader.mu.Lock()
		before := c.leader.byName["n1"].session
		c.leader.byName["n1"].session = 0 // it is lost
		c.leader.mu.Unlock()
		c.eventually("registered again", func() bool {
			c.leader.mu.Lock()
			defer c.leader.mu.Unlock()
			return c.leader.byName["n1"].session > before
		})
		c.mustWrite(1, 5, 0, 0, pattern(4<<10, 3))
		c.mustRead(1, 5, 0, 0, pattern(4<<10, 3))
		s.answer()
		if err := <-late; err != nil {
			t.Errorf("the write that waited for the last copy: %v", err)
		}
		c.mustRead(2, 5, 0, 0, pattern(4<<10, 2))
	})
}

func TestASlowDiskIsNotTakenForOneThatStalls(t *testing.T) {
	t.Parallel()
	after, hang := int(stallAfter/stallPeriod), int(hangAfter/stallPeriod)
	n := uint64(0)
	working := func() uint64 { n++; return n }
	still := func() uint64 { return 7 }
	for _, c := range []struct {
		what     string
		finished func() uint64
		want     int // periods until it is given up
	}{
		{"a disk that finishes nothing", still, after},
		{"one that finishes other requests", working, hang},
		{"one of which nobody knows", nil, hang},
	} {
		var s silence
		for range 1000 {
			if s.tooLong(0, c.finished) {
				t.Fatalf("%s, idle: given up", c.what)
			}
		}
		age := 1
		for !s.tooLong(age, c.finished) {
			age++
		}
		if age != c.want {
			t.Errorf("%s: given up after %d periods, want %d", c.what, age, c.want)
		}
	}
	var s silence // it works for a while, and stops
	for age := 1; age <= after; age++ {
		s.tooLong(age, working)
	}
	for age := after + 1; age < 2*after; age++ {
		if s.tooLong(age, still) {
			t.Fatalf("given up %d periods after it finished something", age-after)
		}
	}
	if !s.tooLong(2*after+1, still) {
		t.Error("not given up though it has finished nothing for long")
	}
	if text := why(ashlar.E("disk", ashlar.IO, "/d", chunkstore.Stalled(stallAfter))); text != "stalled: an I/O operation did not complete within 10s" {
		t.Errorf("it says %q", text)
	}
}
