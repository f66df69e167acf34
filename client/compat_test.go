package client

import (
	"context"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// oneGateway is an Asker whose gateways each have one iSCSI session.
type oneGateway struct{ *Client }

func (oneGateway) Ask(_ context.Context, addr string, _, reply wire.Message) error {
	reply.(*wire.TargetSessions).Sessions = []TargetSession{{Target: addr}}
	return nil
}

// These functions take a caller's own way to the cluster, so they do more than forward.
func TestDeprecatedReadersWorkWithoutAConn(t *testing.T) {
	c, ctx := &Client{meta: &documenting{}}, t.Context()
	addr := netip.MustParsePrefix("192.0.2.1/24")
	ok(t, ChangeGateway(ctx, c, "n1", func(g *Gateway) { g.Name, g.Addr = "n1", "n1:9500" }))
	ok(t, ChangeImageOwner(ctx, c, "uuid", func(o *ImageOwner) { o.Source, o.Gateway, o.Life = "default/disk", "n1", 1 }))
	ok(t, c.PutDocuments(ctx, Document{Name: "address/192.0.2.1", Value: []byte(`{"address":"192.0.2.1/24"}`)}))
	ok(t, PutAddressNode(ctx, c, "n1", AddressNode{Has: map[netip.Addr]AddressClaim{addr.Addr(): {Turn: 7}}}))

	gateways, err := DescribeGateways(ctx, oneGateway{c})
	want := []GatewayInfo{{
		Gateway: Gateway{Name: "n1", Addr: "n1:9500"}, Answers: true, Images: []string{"default/disk"}, Sessions: []TargetSession{{Target: "n1:9500"}},
	}}
	if err != nil || !reflect.DeepEqual(gateways, want) {
		t.Errorf("gateways: %+v, %v", gateways, err)
	}

	all, err := ReadAddresses(ctx, c)
	if ok(t, err); len(all.List) != 1 || all.Find(addr.Addr()) == nil || all.Turn(addr.Addr()) != 7 || all.Revision != 4 {
		t.Errorf("addresses: %+v", all)
	}

	if docs, revision, err := ReadDocuments(ctx, "address", c.do); len(docs) != 2 || revision != 4 || err != nil {
		t.Errorf("documents: %v at revision %d, %v", docs, revision, err)
	}

	var subjects []string
	for e, err := range ReadEvents(ctx, EventQuery{}, func(_ context.Context, _, reply wire.Message) error {
		reply.(*wire.EventsPage).Events = []wire.Event{{Subject: "main"}}
		return nil
	}) {
		ok(t, err)
		subjects = append(subjects, e.Subject)
	}
	if !slices.Equal(subjects, []string{"main"}) {
		t.Errorf("events about %q", subjects)
	}
}
