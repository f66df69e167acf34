package chunkserver

import (
	"context"
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
)

// runInBubble runs a subtest in its own bubble.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// environment is the clock and the network of a testbed.
type environment struct {
	clk    clock.Clock
	listen func() (net.Listener, error) // at a new address
	dial   dialFunc
}

// simulated returns the bubble's clock and an in-memory network.
func simulated() environment {
	network := new(sockettest.Network)
	return environment{
		clk:    clocktest.Bubble,
		listen: func() (net.Listener, error) { return network.Listen(network.Addr()) },
		dial:   network.Dial,
	}
}

// withLatency delays each reply by a random time below limit.
func (e environment) withLatency(limit time.Duration) environment {
	dial := e.dial
	e.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return slowConn{c, limit}, nil
	}
	return e
}

type slowConn struct {
	net.Conn
	limit time.Duration
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == nil {
		<-time.After(rand.N(c.limit))
	}
	return n, err
}

// loopback returns the machine's clock and TCP, for benchmarks.
func loopback(b *testing.B) environment {
	return environment{
		clk:    clock.Real,
		listen: func() (net.Listener, error) { return net.Listen("tcp", sockettest.Addr(b)) },
		dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	}
}
