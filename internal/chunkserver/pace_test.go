package chunkserver

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestCopyingIsSlowedDownWhenClientsWaitLonger(t *testing.T) {
	t.Parallel()
	const most = 200 << 20
	var p pace
	now := clock.Time(0)
	run := func(d time.Duration, wait func(rate uint64) time.Duration) (rate uint64) {
		for end := now.Add(d); now.Before(end); now = now.Add(time.Millisecond) {
			rate = p.limit(now, most)
			if wait != nil {
				p.waited(now, wait(rate))
			}
		}
		return rate
	}
	if got := run(2*time.Second, nil); got != most {
		t.Fatalf("without clients it copies at %d, want %d", got, most)
	}
	now = now.Add(5 * time.Second)
	for range 100 {
		now = now.Add(time.Millisecond)
		p.waited(now, time.Millisecond)
	}
	now = now.Add(time.Second)
	// Clients wait 1 ms, and as much again for each 40 MiB/s that are copied.
	got := run(10*time.Second, func(rate uint64) time.Duration {
		return time.Millisecond + time.Duration(float64(rate)/(40<<20)*float64(time.Millisecond))
	})
	if got < 20<<20 || got > 35<<20 {
		t.Errorf("it copies at %d, want about %d, at which the latency is 1.75 times as high", got, 30<<20)
	}
	// Whatever it does, they wait long: it goes on.
	if got := run(10*time.Second, func(uint64) time.Duration { return time.Second }); got != paceLeast {
		t.Errorf("it copies at %d, want %d", got, paceLeast)
	}
	p.setRotational()
	if got := run(10*time.Second, func(uint64) time.Duration { return time.Second }); got != paceLeastRotational {
		t.Errorf("a hard disk copies at %d, want %d", got, paceLeastRotational)
	}
	// They are gone.
	if got := run(3*time.Second, nil); got != most {
		t.Errorf("it copies at %d again, want %d", got, most)
	}
}

// still is a clock that somebody else moves.
type still struct {
	clock.Clock
	now clock.Time
}

func (s *still) Now() clock.Time { return s.now }

// One pool may be repaired slowly only. Others are repaired as fast as without it.
func TestAPoolThatIsRepairedSlowlySlowsNoOther(t *testing.T) {
	t.Parallel()
	const slow, fast, unit = 1, 2, copyUnit
	clk := &still{Clock: clock.Real}
	b := newBudget(clk, 200<<20)
	b.set(map[uint32]wire.PoolRule{slow: {Pool: slow, RepairBytes: 1 << 20}})
	due, sent := map[uint32]clock.Time{}, map[uint32]int{}
	const seconds = 10
	for clk.now < clock.Time(seconds*time.Second) {
		pool := uint32(slow)
		if due[fast] < due[slow] {
			pool = fast
		}
		clk.now = due[pool]
		wait, _ := b.take(pool, unit)
		due[pool] = clk.now.Add(wait)
		sent[pool] += unit
	}
	if n := sent[slow]; n > (seconds+1)<<20 {
		t.Errorf("%d bytes of the slow pool in %d s", n, seconds)
	}
	if n := sent[fast]; n < seconds*100<<20 {
		t.Errorf("only %d bytes of the other in %d s", n, seconds)
	}
}

func TestEachDiskHasItsOwnCatchups(t *testing.T) {
	t.Parallel()
	l := &incarnation{disks: map[ashlar.DiskID]*disk{}}
	for id := range ashlar.DiskID(12) {
		l.disks[id] = &disk{}
	}
	q := newResyncQueue(l)
	start := func(d ashlar.DiskID, copies int) bool {
		c := &resync{resyncLink: &resyncLink{t: &replica{d: l.disks[d]}}, copies: copies}
		if !q.mayStart(c) {
			return false
		}
		q.running[c] = struct{}{}
		return true
	}
	for id := range l.disks {
		for i, want := range []bool{true, true, false} {
			if got := start(id, 2); got != want {
				t.Fatalf("move %d of disk %d started: %v, want %v", i+1, id, got, want)
			}
		}
	}
	if !start(0, 1) {
		t.Error("a group with one replica waits for moves")
	}
}

func TestClientsOfOneDiskDoNotSlowTheCopiesFromAnother(t *testing.T) {
	t.Parallel()
	clk := &still{Clock: clock.Real}
	s := &Server{clk: clk}
	busy, idle := &disk{s: s}, &disk{s: s}
	request := func(latency time.Duration) {
		done := busy.serveClient()
		clk.now = clk.now.Add(latency)
		done()
	}
	request(time.Millisecond)
	for range 300 {
		busy.pace.take(clk.now, 0, budgetDefault)
		idle.pace.take(clk.now, 0, budgetDefault)
		request(10 * time.Millisecond)
	}
	if busy.pace.rate != paceLeast || idle.pace.rate != budgetDefault {
		t.Errorf("the busy disk copies %.0f bytes per second, and the idle disk %.0f", busy.pace.rate, idle.pace.rate)
	}
}
