package object

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseFirstAttempt makes the next write look lost in the network, and refuses its retry for a lack of space.
func (n *fakeNode) loseFirstAttempt() {
	var attempts atomic.Int32
	fail := func(wire.Message) error {
		return map[int32]error{1: ashlar.Unreachable, 2: ashlar.NoSpace}[attempts.Add(1)]
	}
	n.fail.Store(&fail)
}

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
	f.nodes[0].loseFirstAttempt()
	if err := s.WriteAt(t.Context(), o, p, 0, 0); !errors.Is(err, ashlar.NoSpace) || !errors.Is(err, ErrAbandoned) {
		t.Errorf("the write whose first attempt may still arrive: %v", err)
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

func TestARefusedWriteIsNotAbandoned(t *testing.T) {
	t.Parallel()
	f := newFakes(t, 1, 1)
	s, full := f.store(t), func(wire.Message) error { return ashlar.NoSpace }
	f.nodes[0].fail.Store(&full)
	err := s.WriteAt(t.Context(), ref(testChunk), make([]byte, 1), 0, 0)
	if !errors.Is(err, ashlar.NoSpace) || errors.Is(err, ErrAbandoned) || len(s.writes.abandoned) > 0 {
		t.Errorf("got %v, and the abandoned writes %v", err, s.writes.abandoned)
	}
}
