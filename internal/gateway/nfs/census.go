package nfs

import (
	"sync/atomic"
	"time"
)

const (
	// allStatesMax is how many opens, owners of locks, reservations and waits the clients of a gateway may have
	// together. Beyond it a client gets more only up to an equal share of that number, or up to statesMin.
	allStatesMax = 1 << 20
	statesMin    = 128
	// censusAge is for how long a count of them holds.
	censusAge = time.Second
)

// census is whether clients have all that they may. They are counted now and then, as they come and go with all they have.
type census struct {
	most  int
	fresh atomic.Bool
	share atomic.Int64 // of each client while the gateway is full; otherwise 0
}

// stateCounter is a clientstate.ProtocolState that reports how many items of state it holds.
type stateCounter interface{ kept() int }

// mayAdd reports whether a client that has some items of state, and may have most, may add one. Any lock may be held.
func (s *Server) mayAdd(has, most int) bool {
	if has < statesMin {
		return true
	}
	if !s.census.fresh.Swap(true) {
		go func() {
			s.count()
			time.AfterFunc(censusAge, func() { s.census.fresh.Store(false) })
		}()
	}
	share := s.census.share.Load()
	return has < most && (share == 0 || int64(has) < share)
}

func (s *Server) count() {
	n, records := 0, s.records.Records()
	for _, t := range records {
		if k, is := t.State.(stateCounter); is {
			n += k.kept()
		}
	}
	if n < s.census.most {
		s.census.share.Store(0)
		return
	}
	s.census.share.Store(int64(max(s.census.most/len(records), statesMin)))
	s.records.ReleaseExpired()
	s.log.Warn("nfs: the gateway has reached its limit of open files; clients with many open files cannot open more", "limit", s.census.most, "next", "run `ashlar export clients` to see which clients hold them")
}

func (cl *client4) HasState() bool { return cl.kept() > 0 }

func (cl *client4) kept() int {
	x := cl.now.Load()
	if x == nil {
		return 0
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.states)
}

func (v *visitor) kept() int {
	v.shares.mu.Lock()
	defer v.shares.mu.Unlock()
	return len(v.shares.notes)
}

func (l *locker) kept() int { return int(l.waiters.Load()) }
