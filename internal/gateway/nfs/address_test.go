package nfs

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
)

// movingAddress is a Network whose loopback address comes and goes.
type movingAddress struct {
	fixed
	addr      string
	away      atomic.Bool
	onListen  func()
	onArrival []func(context.Context, netip.Addr)
}

func (n *movingAddress) Listen(ctx context.Context, addr string) (net.Listener, error) {
	n.onListen()
	ln, err := n.fixed.Listen(ctx, addr)
	if err == nil {
		n.addr = ln.Addr().String()
	}
	return ln, err
}

func (n *movingAddress) At(_ context.Context, listen func(context.Context, netip.Addr)) {
	n.onArrival = append(n.onArrival, listen)
}

// The first gateway has never served the client, so no handover has fenced its connection. I-7
func TestADelayedWriteDoesNotLandWhenItsAddressReturns(t *testing.T) {
	for _, mover := range []string{"Ashlar", "another program"} {
		t.Run(mover, func(t *testing.T) {
			other, network := newSetting(t), new(movingAddress)
			r := &service{Config: Config{
				Documents: new(documenttest.Memory), Network: network, Listen: "127.0.0.1:0", Secret: testSecret, Logger: slog.New(slog.DiscardHandler),
				Local: func(netip.Addr) bool { return !network.away.Load() },
				Dial:  func(context.Context) (Cluster, func(), error) { return newMemory(t, other.here.c), func() {}, nil },
			}}
			defer r.close()
			network.onListen = func() { r.server.v3.off = false } // Version3 would also register with the machine's rpcbind
			if err := r.serve(t.Context(), []admin.Export{{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}}}, 7); err != nil {
				t.Fatal(err)
			}
			first := &setting{t: t, addr: network.addr}
			delayed, refused := first.mount3("tcp"), first.mount3("tcp")

			network.away.Store(true)
			p := other.mount3("tcp")
			f := p.create("f", 0o644)
			p.write(ok, f, fileSync, "last")
			if mover == "Ashlar" {
				for _, notify := range network.onArrival {
					notify(t.Context(), netip.MustParseAddr("127.0.0.1"))
				}
			} else if _, err := refused.try(nfs3Program, write3, f, uint64(0), 4, fileSync, "away"); err == nil {
				t.Fatal("a gateway without the address has answered")
			}
			network.away.Store(false)

			_, err := delayed.try(nfs3Program, write3, f, uint64(0), 4, fileSync, "late")
			if got := read(t, other.mount, "f"); err == nil || got != "last" {
				t.Errorf("wrong data: the file has %q, and the delayed write returned %v", got, err)
			}
			first.mount3("tcp").write(ok, f, fileSync, "next")
		})
	}
}
