package clock

import (
	"testing"
	"time"
)

// machine is one that may sleep, and whose time of day may be set. Reading a clock of it
// takes a microsecond.
type machine struct {
	wall, monotonic, boot time.Duration
	asked                 int
}

func (m *machine) pass(d time.Duration) {
	m.wall, m.monotonic, m.boot = m.wall+d, m.monotonic+d, m.boot+d
}

func (m *machine) sleep(d time.Duration) { m.wall, m.boot = m.wall+d, m.boot+d }

func (m *machine) clock() *boot {
	return &boot{
		now: func() moment { m.pass(time.Microsecond); return moment{m.wall, m.monotonic} },
		read: func() Time {
			m.pass(time.Microsecond)
			m.asked++
			return Time(m.boot)
		},
	}
}

// A lease is over when the machine has slept as long as it lasts, whatever became of the
// time of day meanwhile.
func TestTheLeaseClockCountsSuspension(t *testing.T) {
	m := &machine{wall: 50 * 365 * 24 * time.Hour, monotonic: time.Hour, boot: 2 * time.Hour}
	b := m.clock()
	last := b.Now()
	step := func(what string, passed time.Duration) {
		t.Helper()
		now := b.Now()
		if off := now.Sub(Time(m.boot)).Abs(); off > lineSlack {
			t.Errorf("%s: the clock is %v off", what, off)
		}
		if now.Sub(last) < passed {
			t.Errorf("%s: %v have passed, of %v", what, now.Sub(last), passed)
		}
		last = now
	}
	for range 1000 {
		m.pass(100 * time.Microsecond)
		step("awake", 100*time.Microsecond)
	}
	if m.asked > 30 {
		t.Errorf("the system was asked %d times in 0.1 s", m.asked)
	}
	m.sleep(3 * time.Second)
	step("after 3 s of sleep", 3*time.Second)
	m.sleep(2 * time.Millisecond)
	step("after a moment of sleep", 2*time.Millisecond)
	m.wall -= time.Hour
	step("when the time was set back", 0)
	m.sleep(time.Minute)
	m.wall -= time.Minute // by just as much
	m.pass(lineMax)
	step("when the time was set back by as much as it slept", time.Minute)
}

func TestTheRealLeaseClockNeverGoesBack(t *testing.T) {
	last, end := Real.Now(), time.Now().Add(50*time.Millisecond)
	for time.Now().Before(end) {
		now := Real.Now()
		if now.Before(last) {
			t.Fatalf("from %d to %d", last, now)
		}
		if off := readBoot().Sub(now); off < -lineSlack {
			t.Fatalf("it is %v ahead", -off)
		}
		last = now
	}
}

func BenchmarkNow(b *testing.B) {
	for b.Loop() {
		Real.Now()
	}
}
