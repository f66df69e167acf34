package master

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// speedOver is how much of the past a speed is of, and how long a counter
	// must have grown before what it will do is foretold.
	speedOver = 10 * time.Second
	// speedWarm is how long growth says nothing of what follows: copying begins
	// into empty caches, and is slowed down for clients only after they waited.
	speedWarm = 5 * time.Second
	// speedIdle without growth a counter has stopped.
	speedIdle = 2 * time.Second
	// speedSamples is how many values are remembered at most, and speedGap how
	// many times as old as the gap beside it each may be: of what is long past few
	// are needed.
	speedSamples = 256
	speedGap     = 16
)

// speed measures how fast a counter grows, since it last began to.
type speed struct {
	samples []sample // oldest first
	grew    clock.Time
	began   clock.Time
	warm    bool // samples are of after speedWarm
}

type sample struct {
	at    clock.Time
	value uint64
}

// at notes the counter's value. A lower one than before begins anew, and so
// does growth after a pause.
func (s *speed) at(now clock.Time, value uint64) {
	n := len(s.samples)
	switch {
	case n == 0 || value < s.samples[n-1].value || value == s.samples[n-1].value && now.Sub(s.grew) > speedIdle:
		s.samples, s.began, s.warm = append(s.samples[:0], sample{now, value}), now, false
		return
	case now.Sub(s.samples[n-1].at) <= 0:
		return
	case value > s.samples[n-1].value:
		s.grew = now
	}
	s.samples = s.thin(now)
	if len(s.samples) == speedSamples {
		s.samples = append(s.samples[:0], s.samples[1:]...)
	}
	s.samples = append(s.samples, sample{now, value})
	if !s.warm && now.Sub(s.began) >= speedWarm {
		s.samples, s.warm = append(s.samples[:0], s.samples[len(s.samples)-2:]...), true
	}
}

// thin leaves out samples whose neighbours are near enough.
func (s *speed) thin(now clock.Time) []sample {
	out := s.samples[:min(1, len(s.samples))]
	for i := 1; i < len(s.samples); i++ {
		last := i == len(s.samples)-1
		if last || s.samples[i+1].at.Sub(out[len(out)-1].at) > now.Sub(s.samples[i+1].at)/speedGap {
			out = append(out, s.samples[i])
		}
	}
	return out
}

// perSec is the speed over the last speedOver, 0 if the counter does not grow.
func (s *speed) perSec() float64 { return s.over(speedOver) }

// over is the speed over some of the past, or all that is known.
func (s *speed) over(past time.Duration) float64 {
	if len(s.samples) < 2 {
		return 0
	}
	last := s.samples[len(s.samples)-1]
	first := s.samples[0]
	for _, x := range s.samples[1 : len(s.samples)-1] {
		if last.at.Sub(x.at) < past {
			break
		}
		first = x
	}
	return float64(last.value-first.value) / last.at.Sub(first.at).Seconds()
}

// age is for how long the counter has grown.
func (s *speed) age() time.Duration {
	if len(s.samples) < 2 {
		return 0
	}
	return s.samples[len(s.samples)-1].at.Sub(s.samples[0].at)
}

// settled tells whether the counter has grown for so long that what is left
// can be foretold.
func (s *speed) settled() bool {
	return len(s.samples) > 1 && s.samples[len(s.samples)-1].at.Sub(s.began) >= speedOver
}

// until foretells when the counter will have grown by left. What will be in the
// next minute is told by the last minute better than by the last seconds: the
// speed is that of as much of the past as there is to go.
func (s *speed) until(left uint64) time.Duration {
	t := time.Duration(0)
	for past := speedOver; ; past = min(2*past, t) {
		rate := s.over(past)
		if rate <= 0 {
			return 0
		}
		if t = seconds(float64(left) / rate); t <= past || past >= s.age() {
			return t
		}
	}
}

// foreverMax is the most that is foretold.
const foreverMax = 365 * 24 * time.Hour

func seconds(s float64) time.Duration {
	return time.Duration(min(s, foreverMax.Seconds()) * float64(time.Second))
}

// copying is what one chunkserver has to send to members that are brought up to
// date, how fast it does, and how long they then take until they are in-sync.
type copying struct {
	left  uint64
	speed *speed
	end   time.Duration
}

// foretell returns when all chunkservers will be done, 0 if that can not be
// told yet: each sends what is on its own disks, so the last one counts, and what
// others have to spare is of no use to it.
func foretell(all []copying) (last time.Duration) {
	rate, settled := 0.0, 0
	for _, c := range all {
		if c.speed.settled() {
			rate, settled = rate+c.speed.perSec(), settled+1
		}
	}
	for _, c := range all {
		switch {
		case c.left == 0:
			last = max(last, c.end)
		case c.speed.settled():
			last = max(last, c.speed.until(c.left)+c.end)
		case rate > 0: // it has just begun, or is about to: as the others
			last = max(last, seconds(float64(c.left)/rate*float64(settled))+c.end)
		default:
			return 0
		}
	}
	return last
}
