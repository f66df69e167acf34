package service

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

func TestDiscoveryListsAllGatewaysOnlyOnTheNetworkOfTheNodes(t *testing.T) {
	t.Parallel()
	g := &Gateway{conf: Config{Name: "n1"}, portals: new(portals)}
	g.nodeIP.Store(new(netip.MustParseAddr("10.0.0.1")))
	view := &clusterView{conf: &g.conf, port: 1, all: map[string]admin.Gateway{"n2": {Port: 2, NodePortals: []string{"10.0.0.2:3260"}}}}
	for came, want := range map[string]string{"10.0.0.1:3260": "[10.0.0.1:3260,1 10.0.0.2:3260,2]", "192.0.2.1:3260": "[192.0.2.1:3260,1]"} {
		if got := fmt.Sprint(g.portalsFor(view, netip.MustParseAddrPort(came))); got != want {
			t.Errorf("the portals at %s are %s, want %s", came, got, want)
		}
	}
}

func TestAnAddedPortalSharesTheListenerOnAllAddresses(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.wildcard = true
	w.change(t, addTarget())
	g, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	w.change(t, func(all *admin.Targets) error { return all.AddPortal(addr) })
	poll(t, "the portal is announced", func() bool { return slices.Contains(g.listening(), addr) })
	if err := g.Check(t.Context()); err != nil || g.currentPortals().lacking() {
		t.Errorf("a portal is not open: %v", err)
	}
	w.change(t, func(all *admin.Targets) error { return all.RemovePortal(addr) })
	poll(t, "the portal is withdrawn", func() bool { return len(g.listening()) == 0 })
	if got := luns(t, c); got != "0" {
		t.Errorf("the session has the LUNs %s", got)
	}
}
