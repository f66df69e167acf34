package service

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// waitsMax is how long it may take to hear from an initiator at another gateway.
const waitsMax = 3 * time.Second

// asker asks the gateway that has sent a command whether its initiator still waits for
// it: it implements scsi.Waiter.
type asker struct {
	view *clusterView
	m    *wire.Forward
}

func (a asker) Waits(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, waitsMax)
	defer cancel()
	return a.view.conf.Cluster.Ask(ctx, a.view.addr(a.m.From), &wire.StillWaits{Incarnation: a.m.Incarnation, ID: a.m.ID}, &wire.Empty{}) == nil
}

// sent are the commands that this gateway has sent to others, by their IDs.
type sent struct {
	unanswered atomic.Uint64 // changes that were not answered

	mu sync.Mutex
	by map[uint64]*waiting
}

// waiting is a command whose initiator may be asked.
type waiting struct {
	scsi.Waiter
	asked sync.WaitGroup
	ended context.Context
	end   context.CancelFunc
}

// add notes a command until the function that it returns is called. Nobody asks its
// Waiter after that.
func (s *sent) add(id uint64, w scsi.Waiter) (remove func()) {
	o := &waiting{Waiter: w}
	o.ended, o.end = context.WithCancel(context.Background())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.by == nil {
		s.by = map[uint64]*waiting{}
	}
	s.by[id] = o
	return func() {
		s.mu.Lock()
		delete(s.by, id)
		s.mu.Unlock()
		o.end()
		o.asked.Wait()
	}
}

// waits asks the initiator of a command.
func (s *sent) waits(ctx context.Context, id uint64) bool {
	s.mu.Lock()
	o := s.by[id]
	if o == nil {
		s.mu.Unlock()
		return false
	}
	o.asked.Add(1)
	s.mu.Unlock()
	defer o.asked.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.ended, cancel)()
	return o.Waiter == nil || o.Waits(ctx)
}

var errGivenUp = ashlar.E("forward", ashlar.Canceled, "", errors.New("the forwarded SCSI command was canceled, because the gateway cannot confirm that the initiator"+
	" is still waiting for it"))

// stillWaits answers the owner of an image. What it says is true of the time after it
// was asked, however late it arrives.
func (v *clusterView) stillWaits(ctx context.Context, m *wire.StillWaits) error {
	if m.Incarnation != v.incarnation || !v.valid() || !v.sent.waits(ctx, m.ID) {
		return errGivenUp
	}
	return nil
}

// peerTimestamps maps logical timestamps of this gateway to the timestamps that a peer had reported before them. It is
// a ring buffer, indexed by the local timestamp.
type peerTimestamps [1024]struct{ here, there uint64 }

func (p *peerTimestamps) note(there uint64) {
	here := scsi.Timestamp()
	p[here%uint64(len(p))] = struct{ here, there uint64 }{here, there}
}

// before returns the peer's latest timestamp that was reported before a local timestamp, or 0 if that is not known any
// more.
func (p *peerTimestamps) before(here uint64) uint64 {
	here = min(here, scsi.Timestamp())
	for n := here; n > 0 && here-n < uint64(len(p)); n-- {
		if o := &p[n%uint64(len(p))]; o.here == n {
			return o.there
		}
	}
	return 0
}

// heard records the timestamp of a reply.
func (v *clusterView) heard(w *way, timestamp uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := v.peers[w.name]; p != nil && p.incarnation == w.incarnation {
		p.told.note(timestamp)
	}
}
