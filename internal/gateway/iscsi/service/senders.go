package service

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tokenMax is the maximum age of a forwarding token, by the clock of its issuer. A command that was delayed for longer,
// in another gateway or in a socket, is never executed.
const tokenMax = 2 * time.Second

// senders tracks the peer gateways whose forwarded commands this gateway executes.
type senders struct {
	mu sync.Mutex
	by map[string]*sender
	// drained is the time of the last drain, or 0. Tokens up to that time are invalid.
	drained clock.Time
}

// sender is the newest incarnation of a peer gateway that forwards commands.
type sender struct {
	incarnation uint64
	begun       uint64 // the last incarnation that has begun
	begins      bool   // one is about to
	running     map[uint64]context.CancelFunc
	idle        sync.Cond // signalled when a command has ended, or an incarnation has begun
}

var errOldIncarnation = ashlar.E("gateway", ashlar.Stale, "", errors.New("the request is outdated: the gateway that sent it has since started a new session with the masters"))

// greet registers a newer incarnation of a peer gateway. It calls begin when all commands of earlier incarnations have
// ended. No call returns before that, even if the peer repeats its greeting.
func (s *senders) greet(from string, incarnation uint64, begin func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.by[from]
	if o == nil {
		o = &sender{running: map[uint64]context.CancelFunc{}}
		o.idle.L = &s.mu
		if s.by == nil {
			s.by = map[string]*sender{}
		}
		s.by[from] = o
	}
	o.incarnation = max(o.incarnation, incarnation)
	for o.incarnation == incarnation && o.begun < incarnation {
		if o.begins || len(o.running) > 0 {
			for _, cancel := range o.running {
				cancel()
			}
			o.idle.Wait()
			continue
		}
		o.begins = true
		s.mu.Unlock()
		begin()
		s.mu.Lock()
		o.begins, o.begun = false, incarnation
		o.idle.Broadcast()
	}
	if o.incarnation != incarnation {
		return errOldIncarnation
	}
	return nil
}

// enter begins a command, if the incarnation that has sent it is still current.
func (s *senders) enter(ctx context.Context, m *wire.Forward) (context.Context, func(), bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.by[m.From]
	if o == nil || o.begun != m.Incarnation || o.incarnation != m.Incarnation || s.drained != 0 && clock.Time(m.Token) <= s.drained {
		return nil, nil, false
	}
	ctx, cancel := context.WithCancel(ctx)
	o.running[m.ID] = cancel
	return ctx, func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(o.running, m.ID)
		o.idle.Broadcast()
	}, true
}

// drain serves wire.DrainForwards. A sender whose initiator still waits gets a new token and repeats its command.
func (s *senders) drain(ctx context.Context, clk clock.Clock) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drained = clk.Now()
	accepted := map[*sender][]uint64{}
	for _, o := range s.by {
		accepted[o] = slices.Collect(maps.Keys(o.running))
	}
	for o, ids := range accepted {
		stop := context.AfterFunc(ctx, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			o.idle.Broadcast()
		})
		for ctx.Err() == nil && slices.ContainsFunc(ids, func(id uint64) bool { return o.running[id] != nil }) {
			o.idle.Wait()
		}
		stop()
	}
	return ctx.Err()
}

// withdraw aborts a command.
func (s *senders) withdraw(m *wire.Withdraw) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.by[m.From]; o != nil && o.incarnation == m.Incarnation {
		if cancel := o.running[m.ID]; cancel != nil {
			cancel()
		}
	}
}

// greeted replies to the greeting of a peer gateway. It releases the reservations of the peer's earlier incarnations
// before the peer can send a command.
func (s *serving) greeted(m *wire.GreetGateway) (*wire.ForwardingToken, error) {
	if !s.view.valid() {
		return nil, ashlar.E("gateway", ashlar.NotReady, s.conf.Name, errors.New("the gateway's lease from the masters has expired"))
	}
	err := s.senders.greet(m.From, m.Incarnation, func() {
		var owned []*scsi.Unit
		for _, u := range s.guide.Load().units {
			if u.image.own.Load() != nil {
				owned = append(owned, u.scsi)
			}
		}
		ended := s.endedFloating(s.ctx, s.view.running(), owned...)
		for _, u := range owned { // also if nobody waits for the answer any more
			if err := u.Lost(s.ctx, func(id scsi.NexusID) bool { return id.Port == m.Port || slices.Contains(ended, id) }); err != nil {
				s.conf.Logger.Warn("cannot release the SCSI reservations from a peer gateway's previous session", "gateway", m.From, "err", err)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return &wire.ForwardingToken{Incarnation: s.view.incarnation, Token: int64(s.conf.Clock.Now()), Timestamp: scsi.Timestamp()}, nil
}

// forwarded executes a command of another gateway.
func (s *serving) forwarded(ctx context.Context, r *rpc.Request) (*wire.Forwarded, error) {
	m := r.Msg.(*wire.Forward)
	ctx, leave, ok := s.senders.enter(ctx, m)
	if !ok {
		return &wire.Forwarded{Outcome: wire.ForwardLate}, nil
	}
	defer leave()
	timely := func() bool {
		return m.To == s.view.incarnation && s.conf.Clock.Now().Sub(clock.Time(m.Token)) <= tokenMax && s.view.valid()
	}
	if !timely() {
		return &wire.Forwarded{Outcome: wire.ForwardLate}, nil
	}
	g := s.guide.Load()
	u, ok := g.units[m.Unit]
	if !ok || u.image.own.Load() == nil {
		return &wire.Forwarded{Outcome: wire.ForwardMoved}, nil
	}
	q := request(m)
	if q.Action == scsi.Backlog {
		return waitReply(g.backlog(m)), nil
	}
	if q.Command != nil {
		q.Command.Since, q.Command.Waiter = m.Since, asker{s.view, m}
	}
	if q.Action == scsi.Execute && !m.Admitted {
		u.image.used.count(s.view.portOf(m.From), 1+int(m.DelegatedReads))
		if d := g.admit(m, q.Command); d > 0 {
			return waitReply(d), nil
		}
	}
	// Between the two looks the write has its place before all that overlap it: one
	// whose gateway is gone, which its initiator may have sent again, ends here, or is
	// waited for by the second.
	q.Still = r.Conn.Stands
	a, release, err := u.scsi.Serve(ctx, q)
	r.OnSent(release)
	if errors.Is(err, scsi.ErrMoved) {
		return &wire.Forwarded{Outcome: wire.ForwardMoved}, nil
	}
	if err == nil && !s.view.valid() { // whatever it came to, it is not known here
		err = ashlar.E("gateway", ashlar.NoSession, s.conf.Name, errors.New("the gateway's lease from the masters has expired"))
	}
	if err != nil {
		return nil, err
	}
	out := &wire.Forwarded{
		Outcome: wire.ForwardDone, Status: uint8(a.Status), Sense: a.Sense, Transfer: a.Transfer, State: a.State, Data: a.In,
		Size: u.image.Size(), Timestamp: scsi.Timestamp(),
	}
	switch {
	case a.Stale:
		out.Outcome = wire.ForwardStale
	case q.Delegable() && !s.limits(m.Target, q.Command.LUN):
		out.Object = u.image.grantDelegation(m.From, u.scsi, m.Revision)
	}
	return out, nil
}

func waitReply(d time.Duration) *wire.Forwarded {
	return &wire.Forwarded{Outcome: wire.ForwardWait, DelayMs: uint32(min((d+time.Millisecond-1)/time.Millisecond, math.MaxUint32))}
}

func request(m *wire.Forward) *scsi.Request {
	q := &scsi.Request{
		Action: scsi.Action(m.Action), Target: m.Target, Nexus: scsi.NexusID{Initiator: m.Initiator, Port: m.Port},
		Revision: m.Revision, Code: m.Code, Lost: m.Lost, Gateway: m.From, Incarnation: m.Incarnation,
	}
	if q.Action == scsi.Execute {
		out := m.Data
		if len(m.More) > 0 {
			out = append(out[:len(out):len(out)], m.More...)
		}
		q.Command = &scsi.Command{Tag: m.Tag, CDB: m.CDB, Out: out, InMax: min(m.InMax, ashlar.IOMax)}
		binary.BigEndian.PutUint64(q.Command.LUN[:], m.LUN)
	}
	return q
}
