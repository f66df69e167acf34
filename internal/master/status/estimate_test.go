package status

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// sender is a chunkserver that copies, in virtual time: it begins faster or more
// slowly than it goes on, and other work comes and goes beside it.
type sender struct {
	speed        Speed
	left, sent   float64
	rate, factor float64
	first        float64       // factor at the beginning
	until        clock.Time    // factor holds
	end, mean    time.Duration // from the last byte on, and what is known of it before
	sentAt       clock.Time
}

func (s *sender) step(now clock.Time, by time.Duration, rng *rand.Rand) {
	if !now.Before(s.until) {
		s.factor, s.until = 0.4+1.2*rng.Float64(), now.Add(time.Duration(2+rng.IntN(8))*time.Second)
	}
	ramp := 1 + (s.first-1)*max(0, 1-now.Sub(0).Seconds()/speedWarm.Seconds())
	n := min(s.left, s.rate*s.factor*ramp*by.Seconds())
	s.left, s.sent = s.left-n, s.sent+n
	s.speed.Add(now, uint64(s.sent))
	if s.left > 0 {
		s.sentAt = now
	}
}

// state is what the masters are told of it, and whether it is busy.
func (s *sender) state(now clock.Time) (repairSource, bool) {
	took := now.Sub(s.sentAt)
	switch {
	case s.left > 0:
		return repairSource{uint64(s.left), &s.speed, s.mean}, true
	case took < s.end:
		return repairSource{0, &s.speed, max(s.mean-took, (took-s.mean)/2, s.mean/8)}, true
	}
	return repairSource{0, &s.speed, 0}, false
}

// What is foretold of a repair comes true within a factor of two, at whatever
// moment it is asked, although chunkservers have unequal parts and speeds.
func TestARepairEndsWhenItWasForetold(t *testing.T) {
	t.Parallel()
	const (
		by    = 500 * time.Millisecond // as renewals come
		slack = 2 * time.Second
		runs  = 500
	)
	asked, wrong := 0, 0
	for seed := range uint64(runs) {
		rng := rand.New(rand.NewPCG(seed, 1))
		all := make([]*sender, 3)
		for i := range all {
			all[i] = &sender{left: float64(uint64(50+rng.IntN(1500)) << 20), rate: float64(uint64(4+rng.IntN(12)) << 20), first: []float64{0.3, 1, 8}[rng.IntN(3)]}
			all[i].speed.Add(0, 0)
			all[i].end = time.Duration(rng.Int64N(int64(15 * time.Second)))
			all[i].mean = time.Duration((0.7 + 0.6*rng.Float64()) * float64(all[i].end))
		}
		type told struct {
			at   clock.Time
			left time.Duration
		}
		var said []told
		now := clock.Time(0)
		for busy := true; busy; {
			now = now.Add(by)
			busy = false
			list := make([]repairSource, 0, len(all))
			for _, s := range all {
				s.step(now, by, rng)
				c, more := s.state(now)
				busy = busy || more
				list = append(list, c)
			}
			if d := estimateRepair(list); d > 0 {
				said = append(said, told{now, d})
			}
		}
		if len(said) == 0 && now.Sub(0) > 2*speedOver {
			t.Errorf("seed %d: nothing was foretold in %v", seed, now.Sub(0))
		}
		for _, x := range said {
			asked++
			if real := now.Sub(x.at); x.left > 2*real+slack || 2*x.left+slack < real {
				wrong++
			}
		}
	}
	if asked < 100*runs/10 || wrong*200 > asked {
		t.Errorf("of %d answers %d were wrong by more than a factor of two", asked, wrong)
	}
	t.Logf("%d answers, %d wrong by more than a factor of two", asked, wrong)
}

func TestWhoHasMostToSendIsWaitedFor(t *testing.T) {
	t.Parallel()
	grown := func(d time.Duration, rate uint64) *Speed {
		s := &Speed{}
		for at := time.Duration(0); at <= d; at += 500 * time.Millisecond {
			s.Add(clock.Time(0).Add(at), rate*uint64(at/time.Millisecond)/1000)
		}
		return s
	}
	fast, slow, young, idle := grown(20*time.Second, 100), grown(20*time.Second, 50), grown(2*time.Second, 9), &Speed{}
	for _, c := range []struct {
		what string
		all  []repairSource
		want time.Duration
	}{
		{"nobody copies", []repairSource{{0, idle, 0}, {0, idle, 0}}, 0},
		{"it has just begun", []repairSource{{1000, young, 0}, {0, idle, 0}}, 0},
		{"one has more", []repairSource{{1000, fast, 0}, {5000, fast, 0}, {0, idle, 0}}, 50 * time.Second},
		{"one is slower", []repairSource{{1000, fast, 0}, {1000, slow, 0}}, 20 * time.Second},
		{"one begins, and will be as fast as the others", []repairSource{{1000, fast, 0}, {3000, young, 0}}, 30 * time.Second},
		{"one is about to begin", []repairSource{{0, fast, 0}, {3000, idle, 0}}, 30 * time.Second},
		{"it would take for ever", []repairSource{{1 << 62, slow, 0}}, estimateMax},
		{"the final sync takes time", []repairSource{{1000, fast, 7 * time.Second}, {1000, fast, time.Second}}, 17 * time.Second},
		{"that is all there is to do", []repairSource{{0, idle, 7 * time.Second}, {0, fast, 0}}, 7 * time.Second},
		{"one is synced, and one has just begun", []repairSource{{0, idle, 7 * time.Second}, {1000, young, 0}}, 0},
	} {
		if got := estimateRepair(c.all); got < c.want*9/10 || got > c.want*11/10 {
			t.Errorf("%s: %v, want %v", c.what, got, c.want)
		}
	}
}

// What is remembered of the past is little, and enough.
func TestALongRepairIsRememberedWhole(t *testing.T) {
	var s Speed
	now, n := clock.Time(0), uint64(0)
	for now.Sub(0) < 12*time.Hour {
		now, n = now.Add(250*time.Millisecond), n+25
		s.Add(now, n)
	}
	if s.age() < 11*time.Hour || len(s.samples) > speedSamples {
		t.Errorf("%d samples of %v", len(s.samples), s.age())
	}
	for _, past := range []time.Duration{time.Second, time.Minute, time.Hour, 10 * time.Hour} {
		if got := s.over(past); got < 95 || got > 105 {
			t.Errorf("over %v: %.0f a second", past, got)
		}
	}
}
