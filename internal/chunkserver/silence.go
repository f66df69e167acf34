package chunkserver

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// silenceGap is how long after the last attempt a member counts as silent: one takes up
// to memberSlow, and then the next is made.
const silenceGap = 2 * memberSlow

// silenceLeast is what is not told of: a process that was killed is missed by then.
const silenceLeast = 4 * time.Second

// silences is since when members of the groups led here can not be reached. The masters
// may well hear them: then they are told that these two nodes do not reach each other.
// That a member answers something ends it not, but that it takes data: where the MTU is
// wrong what is short gets through.
//
// mu is a leaf.
type silences struct {
	mu sync.Mutex
	by map[replicaKey]unheard
}

type unheard struct {
	since, last clock.Time
	inc         ashlar.Incarnation // of its node
}

// note tells that a member did not answer.
func (s *silences) note(k replicaKey, inc ashlar.Incarnation, now clock.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.by == nil {
		s.by = map[replicaKey]unheard{}
	}
	x, ok := s.by[k]
	if !ok || x.inc != inc || now.Sub(x.last) > silenceGap {
		x.since, x.inc = now, inc
	}
	x.last = now
	s.by[k] = x
}

// answered tells that an incarnation did: that an earlier one did not was its end.
func (s *silences) answered(k replicaKey, inc ashlar.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.by[k].inc != inc {
		delete(s.by, k)
	}
}

// heard tells that it took data.
func (s *silences) heard(k replicaKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.by, k)
}

// list returns who is silent, and for how long, and forgets whom nobody asks any more.
func (s *silences) list(now clock.Time) (out []wire.Silence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, x := range s.by {
		if now.Sub(x.last) > silenceGap {
			delete(s.by, k)
			continue
		}
		if now.Sub(x.since) < silenceLeast {
			continue
		}
		out = append(out, wire.Silence{Group: k.group, Disk: k.disk, Ms: uint64(now.Sub(x.since).Milliseconds())})
	}
	return out
}
