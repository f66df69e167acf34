package status

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// speedOver is the window of the current speed. An estimate needs at least this much history.
	speedOver = 10 * time.Second
	// speedWarm is the warm-up time, whose samples are discarded. A repair starts with empty
	// caches, and is throttled only after clients have had to wait.
	speedWarm = 5 * time.Second
	// speedIdle is the time without growth after which a counter has stopped.
	speedIdle = 2 * time.Second
	// speedSamples limits the stored samples. Old samples are thinned out until the gap between
	// two of them is their age divided by speedGap.
	speedSamples = 256
	speedGap     = 16
)

// Speed measures how fast a counter grows. The zero value is ready to use.
type Speed struct {
	samples []sample // oldest first
	grew    clock.Time
	began   clock.Time
	warm    bool // samples are of after speedWarm
}

type sample struct {
	at    clock.Time
	value uint64
}

// Add records a sample. The measurement restarts when the counter decreases or
// pauses.
func (s *Speed) Add(now clock.Time, value uint64) {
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
func (s *Speed) thin(now clock.Time) []sample {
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
func (s *Speed) perSec() float64 { return s.over(speedOver) }

// over returns the average speed in a window that ends now.
func (s *Speed) over(past time.Duration) float64 {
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
func (s *Speed) age() time.Duration {
	if len(s.samples) < 2 {
		return 0
	}
	return s.samples[len(s.samples)-1].at.Sub(s.samples[0].at)
}

// hasHistory reports whether there is enough history for an estimate.
func (s *Speed) hasHistory() bool {
	return len(s.samples) > 1 && s.samples[len(s.samples)-1].at.Sub(s.began) >= speedOver
}

// until estimates how long the counter needs to grow by left. It widens its
// window to the length of the estimate, because the last minute predicts the
// next minute better than the last seconds do.
func (s *Speed) until(left uint64) time.Duration {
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

// estimateMax is the longest estimate.
const estimateMax = 365 * 24 * time.Hour

func seconds(s float64) time.Duration {
	return time.Duration(min(s, estimateMax.Seconds()) * float64(time.Second))
}

// repairSource is the repair work of one chunkserver: the bytes left to send,
// its speed, and the time from the last byte until the replicas are in sync.
type repairSource struct {
	left  uint64
	speed *Speed
	end   time.Duration
}

// estimateRepair returns the time until all repairs end, or 0 if that is
// unknown. Chunkservers cannot take over each other's work, so the slowest one
// decides.
func estimateRepair(all []repairSource) (last time.Duration) {
	rate, settled := 0.0, 0
	for _, c := range all {
		if c.speed.hasHistory() {
			rate, settled = rate+c.speed.perSec(), settled+1
		}
	}
	for _, c := range all {
		switch {
		case c.left == 0:
			last = max(last, c.end)
		case c.speed.hasHistory():
			last = max(last, c.speed.until(c.left)+c.end)
		case rate > 0: // it has no history yet, so assume the average speed
			last = max(last, seconds(float64(c.left)/rate*float64(settled))+c.end)
		default:
			return 0
		}
	}
	return last
}

// Clone returns an independent copy.
func (s *Speed) Clone() Speed {
	c := *s
	c.samples = slices.Clone(s.samples)
	return c
}
