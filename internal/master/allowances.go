package master

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// allowanceTime is how long a client may rely on an allowance. A new leader gives none
	// before those of the last are over.
	allowanceTime = time.Second
	// allowanceKept is how long one counts: what was closed under it is written by then.
	allowanceKept = 10 * time.Second
	// allowancePart is the part of what is left that one client is given, so that there is
	// always some for another.
	allowancePart = 4
)

// allowances is how much clients may have closed and not written: together no more than
// every disk keeps for that. It is the leader's memory, and its mutex is a leaf.
type allowances struct {
	mu sync.Mutex
	m  map[allowee]allowance
}

// allowee is a client in a pool.
type allowee struct {
	session ashlar.SessionID
	pool    uint32
}

type allowance struct {
	bytes uint64
	at    clock.Time
}

// give gives a client its part of what disks keep.
func (a *allowances) give(to allowee, kept uint64, now clock.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	left := kept
	for who, x := range a.m {
		switch {
		case now.Sub(x.at) > allowanceKept:
			delete(a.m, who)
		case who != to:
			left -= min(left, x.bytes)
		}
	}
	n := left / allowancePart
	if a.m == nil {
		a.m = map[allowee]allowance{}
	}
	a.m[to] = allowance{n, now}
	return n
}

// Allow implements meta.Space.
func (s spaceOf) Allow(pool uint32, to ashlar.SessionID) (uint64, time.Duration) {
	t, now := s.l.table.Load(), s.l.m.clk.Now()
	if t == nil || now.Sub(s.l.began) < allowanceTime {
		return 0, allowanceTime
	}
	return s.l.allowances.give(allowee{to, pool}, t.Kept(pool), now), allowanceTime
}

// reportReserve serves wire.ReportReserve.
func (l *lead) reportReserve(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportReserve)
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(q.Session)
	if err != nil {
		return nil, err
	}
	s.kept = q.Bytes
	return &wire.Empty{}, nil
}
