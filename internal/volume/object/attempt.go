package object

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// request is one data request, repeated until it is done. prepare makes the
// messages for a group as it is now; it may wait, and its errors end the
// request. done checks the answer. failed is told why an attempt failed.
type request interface {
	prepare(ctx context.Context, k *known) (req, reply wire.Message, err error)
	done() error
	failed(err error)
}

var (
	errPrimary   = errors.New("the primary of the placement group has changed")
	errGivenUp   = errors.New("the request was canceled before it was sent")
	errNoPrimary = ashlar.E("data", ashlar.NotReady, "", errors.New("the placement group has no primary"))
)

// try is the state of the attempts at one request.
type try struct {
	pause   backoff.Backoff
	epoch   ashlar.Epoch // that the counts below belong to
	corrupt int
	disk    int
}

// run does a request for an object in a group until it succeeds, fails permanently or ctx ends.
func (s *Store) run(ctx context.Context, ref *Ref, id ashlar.PGID, r request) error {
	p := s.place(id)
	t := try{pause: backoff.Backoff{Min: backoffMin, Max: backoffMax}}
	for {
		k, err := p.get(ctx)
		if err != nil {
			return err
		}
		err = errNoPrimary
		if k.addr != "" {
			req, reply, perr := r.prepare(ctx, k)
			if perr != nil {
				return perr
			}
			if ctx.Err() != nil { // nothing is sent any more: not under a newer session either (I-7)
				return ended(ctx, errGivenUp)
			}
			if ref.Expired(s.clock.Now()) {
				return errExpired
			}
			if err = s.attempt(ctx, p, k, r, req, reply); err == nil {
				err = r.done()
			}
		}
		if err == nil {
			return nil
		}
		if k.addr != "" {
			r.failed(err)
		}
		if ctx.Err() != nil {
			return ended(ctx, err)
		}
		if !s.again(&t, k, err) {
			return err
		}
		if !s.wait(ctx, p, k, &t) {
			return ended(ctx, err)
		}
	}
}

// again tells whether a request that failed with err is to be repeated.
func (s *Store) again(t *try, k *known, err error) bool {
	if t.epoch != k.group.Epoch {
		t.epoch, t.corrupt, t.disk = k.group.Epoch, 0, 0
	}
	if errors.Is(err, rpc.ErrClosed) {
		return false
	}
	switch kind := ashlar.KindOf(err); kind {
	case ashlar.Auth, ashlar.NoSession:
		s.refusedTicket()
	case ashlar.Corrupt:
		t.corrupt++
		return t.corrupt < corruptTries
	case ashlar.IO:
		t.disk++
		return t.disk < diskTries
	case ashlar.Canceled, ashlar.Fenced: // its server is going away
	default:
		return kind.Retryable()
	}
	return true
}

// wait pauses before the next attempt, or until the group changes.
func (s *Store) wait(ctx context.Context, p *place, k *known, t *try) bool {
	return t.pause.WaitOr(ctx, s.clock, p.news(k))
}

// attempt sends a request to the primary and waits for the answer, for as
// long as the group has this primary.
func (s *Store) attempt(ctx context.Context, p *place, k *known, r request, req, reply wire.Message) error {
	if w, ok := req.(*wire.Write); ok && s.rpc.HasLocal() {
		if done, err := s.rpc.DirectChange(k.addr, w); done {
			return err
		}
	}
	actx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.ctx, cancel)()
	late := s.clock.AfterFunc(doubtAfter, func() { s.doubt(actx, p) })
	var err error
	if q, ok := r.(*syncRequest); ok {
		err = q.call(actx, k.addr, req.(*wire.Sync))
	} else {
		err = s.rpc.Call(actx, k.addr, req, reply)
	}
	if !late() && k.ctx.Err() != nil {
		s.shun(k.addr)
	}
	if err != nil && k.ctx.Err() != nil && ctx.Err() == nil && errors.Is(err, ashlar.Canceled) {
		return ashlar.E("data", ashlar.Unreachable, k.addr, errPrimary)
	}
	return err
}

// shun asks for every group whose primary is thought to be at addr, after one there was
// replaced while an answer was waited for: requests for the others would each wait as
// long.
func (s *Store) shun(addr string) {
	s.mu.Lock()
	places := make([]*place, 0, len(s.places))
	for _, id := range slices.Sorted(maps.Keys(s.places)) { // a simulation repeats
		places = append(places, s.places[id])
	}
	s.mu.Unlock()
	for _, p := range places {
		p.mu.Lock()
		if p.now != nil && p.now.addr == addr {
			p.fetch()
		}
		p.mu.Unlock()
	}
}

// doubt keeps asking the masters for the group until ctx ends.
func (s *Store) doubt(ctx context.Context, p *place) {
	for ctx.Err() == nil {
		p.mu.Lock()
		p.fetch()
		p.mu.Unlock()
		timer := make(chan struct{})
		stop := s.clock.AfterFunc(doubtAfter/2, func() { close(timer) })
		select {
		case <-timer:
		case <-ctx.Done():
		case <-s.ctx.Done():
			stop()
			return
		}
		stop()
	}
}
