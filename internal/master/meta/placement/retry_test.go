package placement

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
)

// flaky is a group of two whose second replica keeps failing.
type flaky struct {
	*grown
	t    *testing.T
	must func(error)
	id   ashlar.PGID
	disk ashlar.DiskID
}

func newFlaky(t *testing.T) *flaky {
	g, must := plant(t)
	first := g.view().Groups[0]
	return &flaky{grown: g, t: t, must: must, id: first.ID, disk: first.Members[1].Disk}
}

func (f *flaky) state() ashlar.MemberState {
	g := f.view().Group(f.id)
	return g.Members[g.Index(f.disk)].State
}

// fail has the replica fail and returns how long it was left alone. It is
// in-sync again afterwards.
func (f *flaky) fail() time.Duration {
	f.t.Helper()
	g := f.view().Group(f.id)
	done, err := ReplicaFailed(&f.mem, f.now, g.Members[g.Group.Primary()].Node, f.id, g.Epoch, f.disk)
	f.must(err)
	if !done || f.state() != ashlar.Offline {
		f.t.Fatalf("it failed and is %v", f.state())
	}
	failed := f.now
	for ; f.state() == ashlar.Offline; f.now += int64(100 * time.Millisecond) {
		f.must(f.tick())
		if f.now-failed > int64(10*time.Minute) {
			f.t.Fatal("it is never tried again")
		}
	}
	waited := time.Duration(f.now - failed)
	f.must(f.syncAll(f.view().Group(f.id)))
	return waited
}

// How often clients wait for a replica is bounded, and nothing else: one that
// served for a while is back the sooner.
func TestAMemberThatServedForAWhileIsTakenBackSoon(t *testing.T) {
	for _, c := range []struct {
		served      time.Duration
		least, most time.Duration // that it is left alone, after many failures
	}{
		{0, RetryMax, RetryMax + time.Second},
		{20 * time.Second, RetryMax - 20*time.Second, RetryMax - 19*time.Second},
		{40 * time.Second, 0, time.Second},
	} {
		f := newFlaky(t)
		waited := time.Duration(0)
		for range 8 {
			f.now += int64(c.served)
			waited = f.fail()
		}
		if waited < c.least || waited > c.most {
			t.Errorf("one that fails after %v is left alone for %v, not %v to %v", c.served, waited, c.least, c.most)
		}
	}
}

// The wait after a failure doubles; a process that was started anew has not failed yet,
// and redundancy waits for it.
func TestFailuresOfAKilledProcessAreNotHeldAgainstTheNext(t *testing.T) {
	f := newFlaky(t)
	for range 8 {
		f.fail()
	}
	name := f.view().Nodes[f.view().Disks[f.disk].Node].Name
	f.must(f.lose(name))
	f.register(t, name, f.disk)
	f.must(f.world.settle())
	if waited := f.fail(); waited > 3*RetryTime {
		t.Errorf("the first failure of a new process costs it %v", waited)
	}
}
