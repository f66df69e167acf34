package nfs

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Network is that of a machine to which floating addresses come. Addresses are host:port.
type Network interface {
	Listen(ctx context.Context, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
	// At calls listen for each floating address before it comes, with a context that ends when it
	// has gone.
	At(ctx context.Context, listen func(context.Context, netip.Addr))
}

// fixed is a Network to which none comes.
type fixed struct{}

func (fixed) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", addr)
}

func (fixed) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	return new(net.ListenConfig).ListenPacket(ctx, "udp", addr)
}

func (fixed) At(context.Context, func(context.Context, netip.Addr)) {}

// float has what is served at own be served at that port of floating addresses too, until ctx ends.
// If the port is taken, it keeps trying while the address is here.
func (r *service) float(ctx context.Context, own string, listen func(ctx context.Context, addr string) (serve func() error, err error)) {
	host, port, _ := net.SplitHostPort(own) // it is listened at
	at, _ := netip.ParseAddr(host)          // or it is a name
	if host == "" || at.IsUnspecified() {
		return
	}
	r.Network.At(ctx, func(ctx context.Context, addr netip.Addr) {
		if addr == at {
			return
		}
		floating := net.JoinHostPort(addr.String(), port)
		serve, err := listen(ctx, floating)
		r.tasks.Go(func() {
			if err != nil {
				r.Logger.Warn("nfs: cannot listen on a floating address; retrying", "address", addr, "err", err)
			}
			for pause := (backoff.Backoff{Min: 100 * time.Millisecond, Max: lookAgain}); err != nil; {
				if !pause.Wait(ctx, clock.Real) {
					return
				}
				serve, err = listen(ctx, floating)
			}
			if err := serve(); err != nil {
				r.Logger.Warn("nfs: cannot serve clients on a floating address", "address", addr, "err", err)
			}
		})
	})
}
