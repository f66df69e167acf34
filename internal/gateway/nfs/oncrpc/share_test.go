package oncrpc

import (
	"bufio"
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

// pipes is a listener in memory. Its connections have no buffers.
type pipes struct {
	net.Listener
	conns chan net.Conn
}

func (l pipes) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (pipes) Close() error { return nil }

type pipeFrom struct {
	net.Conn
	host byte
}

func (c pipeFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

// reading answers as a READ of recordStep bytes does.
type reading struct{}

func (reading) Serve(ctx context.Context, c *Call, _ *xdr.Reader, results *xdr.Writer) Status {
	if !c.Reserve(ctx, recordStep) {
		return NoProcedure
	}
	results.Raw(make([]byte, gatherMax)) // too long to join another reply
	return Success
}

// serveInMemory runs a server that has memory for 32 reads, and a reserve for 64. It returns a function that connects from an address.
func serveInMemory(t *testing.T) (dial func(host byte) net.Conn) {
	s := NewServer(reading{}, recordStep, slog.New(slog.DiscardHandler))
	s.memory = fair.NewPool[netip.Addr](fair.Limits{Shared: 32 * recordStep, Guaranteed: 2 * recordStep, Reserve: 64 * recordStep})
	ln, ended := pipes{conns: make(chan net.Conn)}, make(chan error)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { ended <- s.Serve(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		close(ln.conns)
		if err := <-ended; err != nil || s.memory.Used()+s.calls.Used() > 0 {
			t.Errorf("the server ends with %v, and holds %d bytes and %d calls", err, s.memory.Used(), s.calls.Used())
		}
	})
	return func(host byte) net.Conn {
		near, far := net.Pipe()
		ln.conns <- pipeFrom{far, host}
		return near
	}
}

var readCall = record(words(9, 0, 2, 7, 1, 0), sys)

// timeOf returns how long a call takes.
func timeOf(t *testing.T, c net.Conn) time.Duration {
	t.Helper()
	began := time.Now()
	_, err := c.Write(readCall)
	if err == nil {
		_, err = readRecord(bufio.NewReader(c), nil, recordStep)
	}
	if err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// stall makes calls and reads no reply.
func stall(t *testing.T, c net.Conn) {
	timeOf(t, c)
	go func() { _, _ = c.Write(bytes.Repeat(readCall, 64)) }()
	synctest.Wait()
}

func TestStalledClientsDelayNoOther(t *testing.T) {
	for name, x := range map[string]struct{ machines, connections int }{
		"one machine with many connections": {1, 4},
		"many machines":                     {12, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dial := serveInMemory(t)
				for n := range x.machines * x.connections {
					stall(t, dial(byte(1+n%x.machines)))
				}
				if took := timeOf(t, dial(200)); took > 0 {
					t.Errorf("another machine waited %v", took)
				}
				if took := timeOf(t, dial(1)); took > 0 {
					t.Errorf("a new connection of a stalled machine waited %v", took)
				}
			})
		})
	}
}

func TestStalledConnectionsAreClosedEarlyWhenTheyUseUpTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := serveInMemory(t)
		other, stalled := dial(200), []net.Conn{}
		for n := range byte(50) {
			stalled = append(stalled, dial(n))
			timeOf(t, stalled[n])
		}
		for _, c := range stalled {
			go func() { _, _ = c.Write(bytes.Repeat(readCall, 8)) }()
			synctest.Wait()
		}
		if took := timeOf(t, other); took != stallMax {
			t.Errorf("another machine waited %v", took)
		}
	})
}

func TestAStalledConnectionIsClosedAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := serveInMemory(t)(1), time.Now()
		if _, err := c.Write(readCall[:10]); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err == nil || time.Since(began) != slowMax {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// blocking never finishes a call of procedure 1.
type blocking struct {
	blocked *atomic.Int64
	end     <-chan struct{}
}

func (h blocking) Serve(_ context.Context, c *Call, _ *xdr.Reader, _ *xdr.Writer) Status {
	if c.Procedure == 1 {
		h.blocked.Add(1)
		<-h.end
	}
	return Success
}

func TestBlockedDatagramsOfOneClientDelayNoOther(t *testing.T) {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	h, ended := blocking{new(atomic.Int64), t.Context().Done()}, make(chan error)
	go func() { ended <- NewServer(h, 1<<10, slog.New(slog.DiscardHandler)).ServeUDP(t.Context(), socket) }()
	t.Cleanup(func() { <-ended })
	dial := func(host byte) *net.UDPConn {
		c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, host)}, socket.LocalAddr().(*net.UDPAddr))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		return c
	}
	greedy, other := dial(2), dial(3)
	for xid := range uint32(2 * datagramLimits.Shared) {
		_, err := greedy.Write(append(words(xid, 0, 2, 7, 1, 1), sys...))
		if err == nil {
			_, err = other.Write(append(words(xid, 0, 2, 7, 1, 0), sys...))
		}
		if err == nil {
			_, err = other.Read(make([]byte, 100))
		}
		if err != nil {
			t.Fatalf("with %d blocked calls: %v", h.blocked.Load(), err)
		}
	}
	if n := h.blocked.Load(); n > datagramLimits.Shared/2 {
		t.Errorf("one client has %d calls in progress", n)
	}
}
