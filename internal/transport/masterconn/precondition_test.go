package masterconn

import (
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7
func TestATruncationNamesTheVersion(t *testing.T) {
	current := wire.Precondition{Inode: 7, Version: 3}
	for name, c := range map[string]struct {
		known    wire.Precondition
		attempts int64 // for two truncations
	}{"cached": {current, 2}, "not cached": {attempts: 4}} {
		t.Run(name, func(t *testing.T) {
			f := newFakes(t, 1)
			f.elect(0)
			var attempts atomic.Int64
			f.nodes[0].serve.Store(new(func(m wire.Message) (wire.Message, error) {
				attempts.Add(1)
				switch p := m.(*wire.Operation).If; {
				case p == nil:
					t.Error("the truncation has no precondition")
				case *p != current:
					return nil, wire.PreconditionFailed(current)
				}
				return &wire.Entry{}, nil
			}))
			conn := f.dial(t, func(*Config) {})
			for range 2 {
				if err := conn.Do(WithVersion(t.Context(), c.known), ashlar.Cred{}, &wire.Open{Inode: 7, Truncate: true}, &wire.Entry{}); err != nil {
					t.Fatal(err)
				}
			}
			if got := attempts.Load(); got != c.attempts {
				t.Errorf("%d attempts, want %d", got, c.attempts)
			}
		})
	}
}
