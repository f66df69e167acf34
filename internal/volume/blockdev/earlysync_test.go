package blockdev

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// syncCounter counts the requests that make a disk sync.
type syncCounter struct {
	*disk
	durable, groups atomic.Int64
	unsynced        atomic.Bool
	failure         error // of writes, between storing and syncing
}

func (c *syncCounter) WriteAt(ctx context.Context, ref *object.Ref, p []byte, off uint64, flags uint32) error {
	if flags&wire.WriteSync != 0 && c.failure == nil {
		c.durable.Add(1)
	} else {
		c.unsynced.Store(true)
	}
	return errors.Join(c.disk.WriteAt(ctx, ref, p, off, flags), c.failure)
}

func (c *syncCounter) SyncGroups(_ context.Context, _ *object.Ref, groups []ashlar.PGID) error {
	if c.groups.Add(int64(len(groups))); len(groups) > 0 {
		c.unsynced.Store(false)
	}
	return nil
}

// play runs steps. A digit is that many concurrent writes, and a dot is a flush.
// F is a write with FUA, L a large write, E a failing write, and D a discard.
func (c *syncCounter) play(t *testing.T, v *Device, steps string) {
	check := func(err error) {
		if !errors.Is(err, c.failure) {
			t.Errorf("got %v, want %v", err, c.failure)
		}
	}
	write := func(n int, sync bool) { check(v.WriteAt(t.Context(), make([]byte, n), 0, sync)) }
	for _, step := range steps {
		switch step {
		case '.':
			if check(v.Sync(t.Context())); c.unsynced.Load() {
				t.Error("a flush has left a write unsynced")
			}
		case 'F':
			write(4096, true)
		case 'L':
			write(2<<20, false)
		case 'E':
			c.failure = ashlar.IO
			write(4096, false)
			c.failure = nil
		case 'D':
			check(v.Zero(t.Context(), 0, 4096))
		default:
			c.hold = make(chan struct{})
			for range step - '0' {
				go write(4096, false)
			}
			synctest.Wait()
			close(c.hold)
			synctest.Wait()
		}
	}
}

// I-8
func TestWritesAreSyncedAheadOfAnExpectedFlush(t *testing.T) {
	for _, test := range []struct {
		name, steps     string
		durable, groups int64
	}{
		{"one write per flush", "1.1.1.", 3, 0},
		{"concurrent writes", "4.2.", 6, 0},
		{"FUA and repeated flushes", "1.F..1.F", 4, 0},
		{"consecutive writes", "11.11.11.11.11.11.", 1, 6},
		{"writes pile up", "999.1.", 4, 2},
		{"the pattern returns", "11.1.1.1.1.1.1.", 3, 5},
		{"a large write", "L.", 0, 2},
		{"a discard", "D1.1.", 0, 2},
		{"a failed write", "E.", 0, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &syncCounter{disk: newDisk(2 << 20)}
				v := c.device(Options{})
				v.o.Data = c
				c.play(t, v, strings.Repeat("1.", earlySyncAfter))
				c.groups.Store(0)
				c.play(t, v, test.steps)
				if c.durable.Load() != test.durable || c.groups.Load() != test.groups {
					t.Errorf("%d durable writes and %d syncs, want %d and %d", c.durable.Load(), c.groups.Load(), test.durable, test.groups)
				}
			})
		})
	}
}
