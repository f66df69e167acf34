package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

// CLOCK_BOOTTIME costs a system call, and a lease is looked at several times for every
// read and write. The clocks that Go reads without one do not count suspension, but two
// of them tell of it: when the machine wakes the time of day has jumped and the
// monotonic clock has not. So CLOCK_BOOTTIME is the monotonic clock and a constant as
// long as those two agree, and is asked for
//
//   - when they do not, by more than jumpMin: the machine slept, or its time was set;
//   - every lineMax all the same, in case its time was set back by just as much.
const (
	jumpMin = time.Millisecond
	lineMax = 10 * time.Millisecond
	// readMax is how long reading the clocks one after the other may take for them to
	// count as read at one time, readTries how often that is tried, and lineSlack how
	// far what was read may be from the line that is known, which then goes on.
	readMax   = 20 * time.Microsecond
	readTries = 10
	lineSlack = 100 * time.Microsecond
)

// moment is what the clocks show that cost no system call.
type moment struct{ wall, monotonic time.Duration }

var began = time.Now()

func readNow() moment {
	t := time.Now()
	return moment{time.Duration(t.UnixNano()), t.Sub(began)}
}

// line says what CLOCK_BOOTTIME was at a moment.
type line struct {
	moment
	boot Time
}

func (l *line) at(m moment) Time { return l.boot.Add(m.monotonic - l.monotonic) }

// holds tells whether the line is good for a moment.
func (l *line) holds(m moment) bool {
	passed := m.monotonic - l.monotonic
	jump := m.wall - l.wall - passed
	return passed < lineMax && passed > -lineMax && jump < jumpMin && jump > -jumpMin
}

// boot is CLOCK_BOOTTIME.
type boot struct {
	now  func() moment
	read func() Time
	line atomic.Pointer[line]
	mu   sync.Mutex // held while the line is drawn
}

var bootClock = boot{now: readNow, read: readBoot}

// Now returns the time.
func (b *boot) Now() Time {
	m := b.now()
	if l := b.line.Load(); l != nil && l.holds(m) {
		return l.at(m)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	m = b.now()
	l := b.line.Load()
	if l == nil || !l.holds(m) {
		l = b.draw(l)
		b.line.Store(l)
		m = l.moment
	}
	return l.at(m)
}

// draw reads all clocks. Where they show nothing new the old line goes on, so that time
// never goes back by as much as reading them took. mu must be held.
func (b *boot) draw(old *line) *line {
	best, l := time.Duration(1<<62), &line{}
	for i := 0; i < readTries && best > readMax; i++ {
		before := b.now()
		boot := b.read()
		after := b.now()
		if took := after.monotonic - before.monotonic; took < best {
			best, l.moment, l.boot = took, after, boot
		}
	}
	if old != nil {
		on := old.at(l.moment)
		if off := on.Sub(l.boot).Abs(); off <= max(lineSlack, best) {
			l.boot = on
		}
	}
	return l
}
