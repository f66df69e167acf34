package object

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7
func TestAWriteExcludesAnAbandonedOneAlthoughAnOlderOneHangs(t *testing.T) {
	t.Parallel()
	f := newFakes(t, 3, 3)
	s, o, p := f.store(t), ref(testChunk), make([]byte, 1)
	arrived, release, older := make(chan struct{}), make(chan struct{}), make(chan error)
	once := sync.OnceFunc(func() { close(arrived); <-release })
	hang := func(wire.Message) error { once(); return nil }
	f.nodes[1].fail.Store(&hang)
	go func() { older <- s.WriteAt(t.Context(), o, p, testChunk, 0) }()
	<-arrived

	const abandoned = 2
	interrupted, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	lose := func(wire.Message) error { interrupt(); return ashlar.Unreachable }
	f.nodes[0].fail.Store(&lose)
	if err := s.WriteAt(interrupted, o, p, 0, 0); !errors.Is(err, ErrAbandoned) {
		t.Errorf("the interrupted write: %v", err)
	}
	check := func(m wire.Message) error {
		if w := m.(*wire.Write); w.Lowest <= abandoned {
			t.Errorf("write %d has Lowest %d, so the abandoned write can overwrite it", w.Seq, w.Lowest)
		}
		return nil
	}
	f.nodes[0].fail.Store(&check)
	if err := s.WriteAt(t.Context(), o, p, 2*testChunk, 0); err != nil {
		t.Errorf("another chunk: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.WriteAt(ctx, o, p, 0, 0); !errors.Is(err, ashlar.Timeout) {
		t.Errorf("the same chunk: %v", err)
	}
	close(release)
	if err := errors.Join(s.WriteAt(t.Context(), o, p, 0, 0), <-older); err != nil {
		t.Error(err)
	}
}

// advancedClock is the real clock plus an offset.
type advancedClock struct {
	clock.Clock
	offset atomic.Int64
}

func (c *advancedClock) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.offset.Load())) }

// I-7
func TestARefusalIsFinalOnlyWhenNoEarlierAttemptCanArrive(t *testing.T) {
	t.Parallel()
	for first, want := range map[ashlar.Kind]int32{ashlar.NoSpace: 1, ashlar.Overloaded: 2, ashlar.Unreachable: 4} {
		f, clk := newFakes(t, 1, 1), &advancedClock{Clock: clock.Real}
		var attempts atomic.Int32
		full := func(wire.Message) error {
			switch attempts.Add(1) {
			case 1:
				return first
			case 4:
				clk.offset.Store(int64(LateWriteMax))
			}
			return ashlar.NoSpace
		}
		f.nodes[0].fail.Store(&full)
		err := f.storeWith(t, Options{Clock: clk}).WriteAt(t.Context(), ref(testChunk), make([]byte, 1), 0, 0)
		if !errors.Is(err, ashlar.NoSpace) || attempts.Load() != want {
			t.Errorf("after %v: got %v in attempt %d, want attempt %d", first, err, attempts.Load(), want)
		}
	}
}

// I-7
func TestAnUnansweredWriteWhoseReferenceExpiresIsAbandoned(t *testing.T) {
	t.Parallel()
	for first, want := range map[ashlar.Kind]bool{ashlar.Overloaded: false, ashlar.Unreachable: true} {
		f, clk, o := newFakes(t, 1, 1), &advancedClock{Clock: clock.Real}, ref(testChunk)
		o.Expires = clk.Now().Add(time.Hour)
		expire := func(wire.Message) error { clk.offset.Store(int64(time.Hour)); return first }
		f.nodes[0].fail.Store(&expire)
		err := f.storeWith(t, Options{Clock: clk}).WriteAt(t.Context(), o, make([]byte, 1), 0, 0)
		if !errors.Is(err, ashlar.WrongGeneration) || errors.Is(err, ErrAbandoned) != want {
			t.Errorf("after %v: %v", first, err)
		}
	}
}
