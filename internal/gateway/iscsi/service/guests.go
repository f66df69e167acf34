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

// passMax is how old a pass may be, by the clock of the gateway that gave it. What has
// slept longer in another gateway, in its socket or in one here is never executed.
const passMax = 2 * time.Second

// guests are the other gateways whose commands this one executes.
type guests struct {
	mu sync.Mutex
	by map[string]*guest
	// drained is the time of the last drain, or 0. Tokens up to that time are invalid.
	drained clock.Time
}

// guest is one of them, in its newest life.
type guest struct {
	life    uint64
	begun   uint64 // the last life that has begun
	begins  bool   // one is about to
	running map[uint64]context.CancelFunc
	idle    sync.Cond // signalled when a command has ended, or a life begun
}

var errOldLife = ashlar.E("gateway", ashlar.Stale, "", errors.New("the request is outdated: the gateway that sent it has since started a new session with the masters"))

// greet begins a life of another gateway, if it is later than what is known: when all
// that came in an earlier one has ended, begin is called. Nobody is answered before that,
// however often he asks.
func (g *guests) greet(from string, life uint64, begin func()) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := g.by[from]
	if o == nil {
		o = &guest{running: map[uint64]context.CancelFunc{}}
		o.idle.L = &g.mu
		if g.by == nil {
			g.by = map[string]*guest{}
		}
		g.by[from] = o
	}
	o.life = max(o.life, life)
	for o.life == life && o.begun < life {
		if o.begins || len(o.running) > 0 {
			for _, cancel := range o.running {
				cancel()
			}
			o.idle.Wait()
			continue
		}
		o.begins = true
		g.mu.Unlock()
		begin()
		g.mu.Lock()
		o.begins, o.begun = false, life
		o.idle.Broadcast()
	}
	if o.life != life {
		return errOldLife
	}
	return nil
}

// enter begins a command, if its gateway is in the life in which it sent it.
func (g *guests) enter(ctx context.Context, m *wire.Forward) (context.Context, func(), bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := g.by[m.From]
	if o == nil || o.begun != m.Life || o.life != m.Life || g.drained != 0 && clock.Time(m.Pass) <= g.drained {
		return nil, nil, false
	}
	ctx, cancel := context.WithCancel(ctx)
	o.running[m.ID] = cancel
	return ctx, func() {
		cancel()
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(o.running, m.ID)
		o.idle.Broadcast()
	}, true
}

// drain serves wire.DrainForwards. A sender whose initiator still waits gets a new token and repeats its command.
func (g *guests) drain(ctx context.Context, clk clock.Clock) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.drained = clk.Now()
	accepted := map[*guest][]uint64{}
	for _, o := range g.by {
		accepted[o] = slices.Collect(maps.Keys(o.running))
	}
	for o, ids := range accepted {
		stop := context.AfterFunc(ctx, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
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
func (g *guests) withdraw(m *wire.Withdraw) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if o := g.by[m.From]; o != nil && o.life == m.Life {
		if cancel := o.running[m.ID]; cancel != nil {
			cancel()
		}
	}
}

// greeted answers another gateway. What its nexuses held in an earlier life is given
// up before it can send anything.
func (s *serving) greeted(m *wire.GreetGateway) (*wire.GatewayPass, error) {
	if !s.fleet.valid() {
		return nil, ashlar.E("gateway", ashlar.NotReady, s.conf.Name, errors.New("the gateway's lease from the masters has expired"))
	}
	err := s.guests.greet(m.From, m.Life, func() {
		var owned []*scsi.Unit
		for _, u := range s.guide.Load().units {
			if u.image.own.Load() != nil {
				owned = append(owned, u.scsi)
			}
		}
		ended := s.endedFloating(s.ctx, s.fleet.running(), owned...)
		for _, u := range owned { // also if nobody waits for the answer any more
			if err := u.Lost(s.ctx, func(id scsi.NexusID) bool { return id.Port == m.Port || slices.Contains(ended, id) }); err != nil {
				s.conf.Logger.Warn("cannot release the SCSI reservations from a peer gateway's previous session", "gateway", m.From, "err", err)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return &wire.GatewayPass{Life: s.fleet.life, Pass: int64(s.conf.Clock.Now()), Moment: scsi.Moment()}, nil
}

// forwarded executes a command of another gateway.
func (s *serving) forwarded(ctx context.Context, r *rpc.Request) (*wire.Forwarded, error) {
	m := r.Msg.(*wire.Forward)
	ctx, leave, ok := s.guests.enter(ctx, m)
	if !ok {
		return &wire.Forwarded{Outcome: wire.ForwardLate}, nil
	}
	defer leave()
	timely := func() bool {
		return m.To == s.fleet.life && s.conf.Clock.Now().Sub(clock.Time(m.Pass)) <= passMax && s.fleet.valid()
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
		q.Command.Since, q.Command.Waiter = m.Since, asker{s.fleet, m}
	}
	if q.Action == scsi.Execute && !m.Admitted {
		u.image.used.count(s.fleet.portOf(m.From), 1+int(m.Beside))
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
	if err == nil && !s.fleet.valid() { // whatever it came to, it is not known here
		err = ashlar.E("gateway", ashlar.NoSession, s.conf.Name, errors.New("the gateway's lease from the masters has expired"))
	}
	if err != nil {
		return nil, err
	}
	out := &wire.Forwarded{
		Outcome: wire.ForwardDone, Status: uint8(a.Status), Sense: a.Sense, Transfer: a.Transfer, State: a.State, Data: a.In,
		Size: u.image.Size(), Moment: scsi.Moment(),
	}
	switch {
	case a.Stale:
		out.Outcome = wire.ForwardStale
	case q.Beside() && !s.limits(m.Target, q.Command.LUN):
		out.Object = u.image.let(m.From, u.scsi, m.Revision)
	}
	return out, nil
}

func waitReply(d time.Duration) *wire.Forwarded {
	return &wire.Forwarded{Outcome: wire.ForwardWait, DelayMs: uint32(min((d+time.Millisecond-1)/time.Millisecond, math.MaxUint32))}
}

func request(m *wire.Forward) *scsi.Request {
	q := &scsi.Request{
		Action: scsi.Action(m.Action), Target: m.Target, Nexus: scsi.NexusID{Initiator: m.Initiator, Port: m.Port},
		Revision: m.Revision, Code: m.Code, Lost: m.Lost, Gateway: m.From, Life: m.Life,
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
