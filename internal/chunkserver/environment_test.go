package chunkserver

import (
	"context"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
)

// inBubble runs a test in a synctest bubble. The test must not be parallel (see emptyPools).
//
// The bubble's clock stops while any goroutine runs or waits for a mutex. A background loop must
// therefore pause, and a hook that runs under a contended mutex must not wait for a timer.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Cleanup(emptyPools)
	synctest.Test(t, test)
}

// runInBubble runs a subtest in its own bubble.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}

// emptyPools empties every sync.Pool, which takes two collections. Package rpc keeps channels in a
// global pool, and a channel must neither enter nor leave a bubble.
func emptyPools() {
	runtime.GC()
	runtime.GC()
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

// Read implements net.Conn.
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
