package pebbleenv

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// engine is one that has compactions waiting.
type engine struct {
	waiting, ran int
	asked        func() // when it is asked what waits
}

func (e *engine) GetAllowedWithoutPermission() int { return 2 }

func (e *engine) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	waits := e.waiting > 0
	if e.asked != nil {
		e.asked()
	}
	return waits, pebble.WaitingCompaction{}
}

func (e *engine) Schedule(pebble.CompactionGrantHandle) bool {
	e.waiting--
	e.ran++
	return true
}

// A compaction of an engine that does not open, as its disk fails, would panic, or go on
// beside the next one.
func TestAnEngineRunsCompactionsFromWhenItIsOpenUntilItCloses(t *testing.T) {
	e, c := &engine{waiting: 4}, NewScheduler()
	ran := func(when string, want int) {
		t.Helper()
		if e.ran != want {
			t.Errorf("%s: %d have run, want %d", when, e.ran, want)
		}
	}
	c.Register(1, e)
	if ok, _ := c.TrySchedule(); ok {
		t.Error("one runs before the engine is open")
	}
	c.grant()
	ran("before it is open", 0)
	c.Begin()
	ran("when it is open, as many as it allows", 2)
	if ok, _ := c.TrySchedule(); ok {
		t.Error("a third runs")
	}
	c.Done()
	ran("when one is done", 3)
	c.Unregister()
	c.Done()
	ran("when it is closed", 3)
}

// What the engine wants to run is not forgotten because it is being asked at that time.
func TestACompactionThatIsRefusedMeanwhileRunsThen(t *testing.T) {
	e, c := &engine{}, NewScheduler()
	c.Register(1, e)
	c.Begin()
	if ok, _ := c.TrySchedule(); !ok {
		t.Fatal("the first does not run")
	}
	e.asked = func() {
		e.asked = nil
		if ok, _ := c.TrySchedule(); ok {
			t.Error("a third runs")
		}
		e.waiting = 1
	}
	c.grant()
	if e.ran != 1 {
		t.Errorf("%d have run, want 1", e.ran)
	}
}
