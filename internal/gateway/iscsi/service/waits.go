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
	f *fleet
	m *wire.Forward
}

func (a asker) Waits(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, waitsMax)
	defer cancel()
	return a.f.conf.Cluster.Ask(ctx, a.f.addr(a.m.From), &wire.StillWaits{Life: a.m.Life, ID: a.m.ID}, &wire.Empty{}) == nil
}

// sent are the commands that this gateway has sent to others, by their IDs.
type sent struct {
	lost atomic.Uint64 // changes that were not answered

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
func (f *fleet) stillWaits(ctx context.Context, m *wire.StillWaits) error {
	if m.Life != f.life || !f.valid() || !f.sent.waits(ctx, m.ID) {
		return errGivenUp
	}
	return nil
}

// moments are what another gateway says of its moments: each was told before one of this
// gateway's, at whose number it stands.
type moments [1024]struct{ here, there uint64 }

func (m *moments) note(there uint64) {
	here := scsi.Moment()
	m[here%uint64(len(m))] = struct{ here, there uint64 }{here, there}
}

// before returns the latest that was told before a moment of this gateway, 0 if that is
// not known any more.
func (m *moments) before(here uint64) uint64 {
	here = min(here, scsi.Moment())
	for n := here; n > 0 && here-n < uint64(len(m)); n-- {
		if o := &m[n%uint64(len(m))]; o.here == n {
			return o.there
		}
	}
	return 0
}

// heard notes the moment that an answer has brought.
func (f *fleet) heard(w *way, moment uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.peers[w.name]; p != nil && p.life == w.life {
		p.told.note(moment)
	}
}
