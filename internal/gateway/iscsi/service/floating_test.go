package service

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// An initiator comes back by a floating address to another gateway, but only to the portal
// group that it knows.
func TestAFloatingAddressIsOnePortalGroupAtAllGateways(t *testing.T) {
	t.Parallel()
	w := newWorld()
	value := []byte(`{"address":"127.0.0.1/8","interface":"lo","group":32768}`)
	if err := w.PutDocuments(t.Context(), ashlar.Document{Name: "address/127.0.0.1", Value: value}); err != nil {
		t.Fatal(err)
	}
	_, conns := w.two(t)
	for i, c := range conns {
		if got := c.Keys["TargetPortalGroupTag"]; got != "32768" {
			t.Errorf("gateway %d is group %s", i+1, got)
		}
	}
}

// An initiator logs in where discovery tells it to, and not where it asked.
func TestDiscoveryShowsAFloatingAddressOnce(t *testing.T) {
	t.Parallel()
	const came, another = "192.0.2.100:3260", "192.0.2.101:3260"
	g := &Gateway{conf: Config{Name: "n1", Announce: []string{"192.0.2.1:3260"}}, portals: new(portals)}
	f := &fleet{conf: &g.conf, port: 1, tags: map[netip.Addr]uint16{
		netip.MustParseAddrPort(came).Addr(): 32768, netip.MustParseAddrPort(another).Addr(): 32769,
	}, all: map[string]admin.Gateway{"n2": {Port: 2, Portals: []string{another}}, "n3": {Port: 3, Portals: []string{another}}}}
	got := fmt.Sprint(g.portalsFor(f, netip.MustParseAddrPort(came)))
	if want := "[" + came + ",32768 192.0.2.1:3260,1 " + another + ",32769]"; got != want {
		t.Errorf("the portals are %s, want %s", got, want)
	}
}
