package service

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-9: a gateway has forwarded two writes and died. One is running, and the other is still in the network.
func TestARemovedInitiatorsForwardedWritesAreFenced(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(), t.Context()
	started, resume := stallWrites(w.image("default/a", 1<<20))
	defer resume()
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	g, m, addr := w.start(t, "n1")
	do(t, login(t, addr, iscsitest.Options{Target: disk1}), 1, 0, nil, 0, 0, 0, 0, 0, 0)
	s := g.now.Load()
	var token wire.ForwardingToken
	wantError(t, "greet", m.Ask(ctx, g.conf.Addr, &wire.GreetGateway{From: "dead", Incarnation: 5, Port: 9}, &token), nil)
	forward := func() wire.ForwardOutcome {
		f := &wire.Forward{
			From: "dead", Incarnation: 5, To: token.Incarnation, Token: token.Token, Since: token.Timestamp, ID: forwards.Add(1), Action: uint8(scsi.Execute), Target: disk1,
			Initiator: hostA, Port: 9, Revision: scsi.AnyRevision, CDB: writeFirstBlock, Data: make([]byte, 512),
		}
		for id := range s.guide.Load().units {
			f.Unit = id
		}
		var a wire.Forwarded
		_ = m.Ask(ctx, g.conf.Addr, f, &a) // an error leaves no outcome
		return a.Outcome
	}
	go forward()
	<-started
	w.change(t, edit(func(x *admin.Target) error { x.ACL = admin.ACL{}; return nil }))
	all, err := w.store(t).Read(ctx)
	wantError(t, "read", err, nil)
	done := make(chan error, 1)
	go func() { done <- m.admin().AwaitTargets(ctx, all) }()
	poll(t, "the fence waits", func() bool {
		s.senders.mu.Lock()
		defer s.senders.mu.Unlock()
		return s.senders.drained != 0 || len(done) > 0
	})
	if len(done) == 0 && forward() != wire.ForwardLate {
		t.Error("the delayed write was accepted")
	}
	if len(done) > 0 {
		t.Error("the fence returned during a write")
	}
	resume()
	wantError(t, "fence", <-done, nil)
}

func TestAnImageIsYieldedOnlyWithoutSessionsOnAnyGateway(t *testing.T) {
	t.Parallel()
	w, members, conns := two(t)
	ctx, owner := t.Context(), w.owner(t)
	m := members[owner]
	about, err := m.Describe(ctx, "default/a")
	wantError(t, "describe", err, nil)
	g := m.gateway.Load()
	yield := func() error {
		return m.client.Call(ctx, g.conf.Addr, &wire.YieldImage{UUID: about.UUID}, &wire.Empty{})
	}
	for _, i := range []int{owner, 1 - owner} {
		wantError(t, "yield with a session", yield(), ashlar.Busy)
		conns[i].Close()
		poll(t, "the session has ended", func() bool { return len(members[i].gateway.Load().now.Load().server.Sessions()) == 0 })
	}
	m.cut.Store(true)
	wantError(t, "yield while a gateway is unreachable", yield(), ashlar.Busy)
	m.cut.Store(false)
	m.mu.Lock()
	held := m.has[len(m.has)-1]
	m.mu.Unlock()
	if wantError(t, "yield", yield(), nil); !held.closed.Load() {
		t.Error("the image is still open")
	}
	c := login(t, g.conf.Portals[0], iscsitest.Options{Target: disk1})
	if r := do(t, c, 1, 0, make([]byte, 512), writeFirstBlock...); r.Status != 0 {
		t.Errorf("write afterwards: %+v", r)
	}
}

func TestTheOwnerCountsEveryReadAgainstTheLimitsOfAnImage(t *testing.T) {
	t.Parallel()
	w, _, conns := two(t)
	w.limited.Store(true)
	const reads = 50
	for range reads {
		for _, c := range conns {
			do(t, c, 1, 512, nil, 0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0)
		}
	}
	if got := w.throttled.Load(); got < 2*reads*512 {
		t.Errorf("only %d bytes were counted", got)
	}
}
