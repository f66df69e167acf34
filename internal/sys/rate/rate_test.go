package rate_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/rate"
)

// through counts the operations of n bytes that go through within d when each is
// sent as soon as the one before may go.
func through(r *rate.Limiter, n int, d time.Duration) (count int) {
	for end := time.Now().Add(d); time.Now().Before(end); count++ {
		if w := r.Take(n); w > 0 {
			<-time.After(w)
		}
		if count > 1e6 {
			break
		}
	}
	return count
}

func within(t *testing.T, got, least, most int) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%d operations, want %d to %d", got, least, most)
	}
}

func TestLimitsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		within(t, through(rate.New(rate.Limit{Operations: 100}), 4096, 10*time.Second), 999, 1002)
		within(t, through(rate.New(rate.Limit{Bytes: 1 << 20}), 4096, 10*time.Second), 2559, 2562)
		within(t, through(rate.New(rate.Limit{Operations: 50, Bytes: 1 << 20}), 4096, 10*time.Second), 499, 502)
	})
}

func TestIdleTimeIsSavedForABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rate.New(rate.Limit{Operations: 100, Burst: 2 * time.Second})
		<-time.After(time.Hour)
		for i := range 200 {
			if w := r.Take(1); w != 0 {
				t.Fatalf("operation %d of the burst waits %v", i, w)
			}
		}
		r.Take(1)
		if w := r.Take(1); w != 10*time.Millisecond {
			t.Fatalf("after the burst: %v", w)
		}
	})
}

func TestNoLimit(t *testing.T) {
	var none *rate.Limiter
	r := rate.New(rate.Limit{Operations: 1})
	r.Take(1)
	if r.Take(1) == 0 {
		t.Fatal("the limit does not hold")
	}
	r.Set(rate.Limit{})
	if none.Take(1<<30) != 0 || r.Take(1<<30) != 0 {
		t.Fatal("something waits")
	}
}
