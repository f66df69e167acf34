package nfs

import (
	"sync/atomic"
	"time"
)

const (
	// allStatesMax is how many opens, owners of locks, reservations and waits the clients of a gateway may have
	// together. Beyond it only those get more that have fewer than statesMin.
	allStatesMax = 1 << 20
	statesMin    = 128
	// censusAge is for how long a count of them holds.
	censusAge = time.Second
)

// census is whether clients have all that they may. They are counted now and then, as they come and go with all they have.
type census struct {
	most        int
	fresh, full atomic.Bool
}

// keeper is a host.Guest that tells how much it has.
type keeper interface{ kept() int }

// roomFor tells whether a client that has so much of something, and may have most, gets one more. Any lock may be held.
func (s *Server) roomFor(has, most int) bool {
	if has < statesMin {
		return true
	}
	if !s.census.fresh.Swap(true) {
		go func() {
			s.count()
			time.AfterFunc(censusAge, func() { s.census.fresh.Store(false) })
		}()
	}
	return has < most && !s.census.full.Load()
}

func (s *Server) count() {
	n := 0
	for _, t := range s.host.Tenants() {
		if k, is := t.Guest.(keeper); is {
			n += k.kept()
		}
	}
	if s.census.full.Store(n >= s.census.most); n >= s.census.most {
		s.log.Warn("nfs: the gateway has reached its limit of open files; clients with many open files cannot open more", "limit", s.census.most, "next", "run `ashlar export clients` to see which clients hold them")
	}
}

func (l *lives) kept() int {
	x := l.now.Load()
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
