package service

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// pair are two gateways that know each other, and a target without units.
func pair(t *testing.T, change func(*admin.Target)) (w *world, serving [2]*serving, addrs [2]string) {
	t.Helper()
	w = newWorld()
	w.change(t, addTarget())
	w.change(t, edit(func(x *admin.Target) error { change(x); return nil }))
	for i, name := range []string{"n1", "n2"} {
		var g *Gateway
		g, _, addrs[i] = w.start(t, name)
		poll(t, name+" serves", func() bool {
			serving[i] = g.now.Load()
			return serving[i] != nil && len(g.currentPortals().open()) == 1
		})
	}
	for _, s := range serving {
		poll(t, "the other is known", func() bool { return len(s.view.answering()) == 1 })
	}
	return w, serving, addrs
}

func as(initiator string) iscsitest.Options {
	return iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + initiator}
}

// enter logs in and returns what the target said, if that was no.
func enter(t *testing.T, addr string, o iscsitest.Options) (*iscsitest.Conn, *iscsitest.LoginError) {
	t.Helper()
	c, err := iscsitest.Dial(t.Context(), addr, o)
	var refused *iscsitest.LoginError
	if err != nil && !errors.As(err, &refused) {
		t.Error(err)
	} else if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, refused
}

func TestALimitOfSessionsHoldsAtAllGateways(t *testing.T) {
	t.Parallel()
	w, _, addrs := pair(t, func(x *admin.Target) { x.SessionsMax = 2 })
	a, _ := enter(t, addrs[0], as("a"))
	b, _ := enter(t, addrs[1], as("b"))
	for i, addr := range addrs {
		if _, no := enter(t, addr, as("c")); no == nil || no.Status != pdu.OutOfResources {
			t.Errorf("a third one at gateway %d: %v", i+1, no)
		}
	}
	if _, no := enter(t, addrs[1], as("b")); no != nil { // RFC 7143 §6.3.5: in place of the older one
		t.Errorf("the second again: %v", no)
	}
	if _, err := b.Ping(nil); err == nil {
		t.Error("the older one lives on")
	}
	a.Close()
	poll(t, "the other gateway admits a session", func() bool { _, no := enter(t, addrs[1], as("c")); return no == nil })

	// One that may have some, and does not say so, keeps others out until it is gone.
	silent := &member{world: w, expired: make(chan struct{})}
	err := admin.ChangeGateway(t.Context(), w, "n3", func(g *admin.Gateway) { g.Name, g.Addr = "n3", "127.0.0.1:1" })
	if err != nil {
		t.Fatal(err)
	}
	w.mu.Lock()
	w.members["n3"] = silent
	w.mu.Unlock()
	w.change(t, edit(func(x *admin.Target) error { x.SessionsMax = 3; return nil }))
	poll(t, "it is asked", func() bool { _, no := enter(t, addrs[0], as("d")); return no != nil && no.Status == pdu.Unavailable })
	silent.fence()
	poll(t, "the gateway has learned that it is gone", func() bool { _, no := enter(t, addrs[0], as("d")); return no == nil })
}

// Of two that come at once, by different gateways, one is let in: no less and no more.
func TestTheLastPlaceGoesToOne(t *testing.T) {
	t.Parallel()
	_, serving, addrs := pair(t, func(x *admin.Target) { x.SessionsMax = 1 })
	for range 20 {
		var conns [2]*iscsitest.Conn
		var refused [2]*iscsitest.LoginError
		var wg sync.WaitGroup
		for i := range conns {
			wg.Go(func() { conns[i], refused[i] = enter(t, addrs[i], as("a")) })
		}
		wg.Wait()
		if (conns[0] == nil) == (conns[1] == nil) {
			t.Fatalf("two came, and were told %v and %v", refused[0], refused[1])
		}
		for _, c := range conns {
			if c != nil {
				c.Close()
			}
		}
		poll(t, "it is gone", func() bool { return len(serving[0].server.Sessions())+len(serving[1].server.Sessions()) == 0 })
	}
}

// Logins go where the fewest are, if that is wanted; an initiator's second one to where
// its first is not.
func TestLoginsAreSpread(t *testing.T) {
	t.Parallel()
	w, _, addrs := pair(t, func(x *admin.Target) { x.Spread = true })
	at := func(i int, o iscsitest.Options) int {
		t.Helper()
		_, no := enter(t, addrs[i], o)
		if no == nil {
			return i
		}
		if no.Status != pdu.MovedTemporarily || no.Keys["TargetAddress"] != addrs[1-i] {
			t.Fatalf("%v, %v", no, no.Keys)
		}
		if _, no := enter(t, addrs[1-i], o); no != nil {
			t.Fatalf("it is sent on: %v", no)
		}
		return 1 - i
	}
	for i, who := range []string{"a", "b", "c", "d"} {
		if got := at(0, as(who)); got != i%2 {
			t.Errorf("%s, who came to the first gateway, is at %d", who, got+1)
		}
	}
	second := as("b")
	second.ISID = [6]byte{1}
	if got := at(1, second); got != 0 {
		t.Errorf("both paths of an initiator are at gateway %d", got+1)
	}
	w.change(t, edit(func(x *admin.Target) error { x.Spread = false; return nil }))
	poll(t, "each stays where it logs in", func() bool { _, no := enter(t, addrs[0], as("e")); return no == nil })
}

// An initiator with one path only goes on by another gateway when its own is drained or
// stopped: it logs out when it is asked to, comes back and is sent on.
func TestADrainedGatewaySendsInitiatorsOn(t *testing.T) {
	t.Parallel()
	w, serving, addrs := pair(t, func(x *admin.Target) { x.Spread = true })
	name := func(i int) string { return serving[i].conf.Name }
	drain := func(i int, yes bool) {
		if err := admin.ChangeGateway(t.Context(), w, name(i), func(g *admin.Gateway) { g.Drained = yes }); err != nil {
			t.Fatal(err)
		}
	}
	leaves := func(c *iscsitest.Conn, i int) {
		t.Helper()
		event(t, c, func(p *iscsitest.PDU) bool { return p.Header[36] == byte(pdu.LogoutWanted) })
		if _, err := c.Logout(byte(pdu.LogoutSession), 0); err != nil {
			t.Error(err)
		}
		if _, no := enter(t, addrs[i], as("a")); no == nil || no.Status != pdu.MovedTemporarily || no.Keys["TargetAddress"] != addrs[1-i] {
			t.Fatalf("who comes back to gateway %d: %v", i+1, no)
		}
	}
	c, no := enter(t, addrs[0], as("a"))
	if no != nil {
		t.Fatal(no)
	}
	drain(0, true)
	leaves(c, 0)
	if c, no = enter(t, addrs[1], as("a")); no != nil {
		t.Fatal(no)
	}
	drain(0, false)
	poll(t, "the first serves again", func() bool {
		return slices.ContainsFunc(serving[1].view.answering(), func(g admin.Gateway) bool { return g.Name == name(0) })
	})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		g := w.members[name(1)].gateway.Load()
		g.leave(t.Context(), g.now.Load())
	}()
	leaves(c, 1)
	<-stopped
}

func TestLoginsAreRedirectedToAGatewayThatListensOnAllAddresses(t *testing.T) {
	t.Parallel()
	w, serving, addrs := pair(t, func(x *admin.Target) { x.Spread = true })
	w.members["n1"].gateway.Load().nodeIP.Store(new(netip.MustParseAddrPort(addrs[0]).Addr()))
	if _, no := enter(t, addrs[0], as("a")); no != nil {
		t.Fatal(no)
	}
	// This is how a gateway with the default portal registers.
	if err := admin.ChangeGateway(t.Context(), w, "n2", func(g *admin.Gateway) { g.Portals, g.NodePortals = nil, addrs[1:] }); err != nil {
		t.Fatal(err)
	}
	poll(t, "the registration is known", func() bool {
		return slices.ContainsFunc(serving[0].view.answering(), func(g admin.Gateway) bool { return len(g.Portals) == 0 })
	})
	if _, no := enter(t, addrs[0], as("b")); no == nil || no.Status != pdu.MovedTemporarily || no.Keys["TargetAddress"] != addrs[1] {
		t.Errorf("the login was not redirected to %s: %v", addrs[1], no)
	}
	w.members["n1"].gateway.Load().nodeIP.Store(new(netip.MustParseAddr("192.0.2.1")))
	if _, no := enter(t, addrs[0], as("c")); no != nil {
		t.Errorf("an initiator outside the network of the nodes was redirected: %v", no)
	}
}

func TestInitiatorsAreSentToTheirNetwork(t *testing.T) {
	portals := []string{"10.1.0.7:3260", "[2001:db8::7]:3260", "192.168.4.7:3260"}
	for to, want := range map[string]string{
		"192.168.4.1": portals[2], "::ffff:10.1.0.1": portals[0], "10.2.0.1": portals[0], "2001:db8::1": portals[1],
	} {
		if got := nearest(portals, netip.MustParseAddr(to)); got != want {
			t.Errorf("who came to %s is sent to %s", to, got)
		}
	}
}
