// Package metacachetest has a leader for tests of what is done under leases.
package metacachetest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Leader gives whatever lease is asked for, when it is let.
type Leader struct {
	mu    sync.Mutex
	asked []wire.LeaseMode
	gate  chan struct{} // nil: at once
}

// Hold has it answer only once let is called.
func (g *Leader) Hold() (let func()) {
	gate := make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate = gate
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.gate = nil
		close(gate)
	}
}

// Asked tells whether it was asked for a lease.
func (g *Leader) Asked(mode wire.LeaseMode) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.asked, mode)
}

func (g *Leader) Do(_ context.Context, _ ashlar.Cred, body, reply wire.Message) error {
	g.mu.Lock()
	gate := g.gate
	if m, ok := body.(*wire.AcquireLease); ok {
		g.asked = append(g.asked, m.Mode)
		*reply.(*wire.Entry) = wire.Entry{Attr: File(m.Inode, 1), Lease: m.Mode}
	}
	g.mu.Unlock()
	if gate != nil {
		<-gate
	}
	return nil
}

func (g *Leader) Session() ashlar.SessionID { return 1 }

func (g *Leader) DoIn(ctx context.Context, _ ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	return g.Do(ctx, cred, body, reply)
}

// File returns attributes of a file.
func File(ino ashlar.Inode, version uint64) ashlar.Attr {
	return ashlar.Attr{Inode: ino, Type: ashlar.TypeFile, Nlink: 1, Version: version, Ctime: int64(version)}
}

// Hour is a session's lease that holds for an hour.
func Hour() *atomic.Int64 {
	var left atomic.Int64
	left.Store(int64(time.Hour))
	return &left
}

// Until waits until something is so.
func Until(t *testing.T, what string, cond func() bool) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for tick := time.NewTicker(time.Millisecond); !cond(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatal("not in time: " + what)
		}
	}
}
