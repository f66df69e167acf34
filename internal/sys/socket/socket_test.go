package socket_test

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// pair returns two ends of a connection over loopback.
func pair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if a, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return a, b
}

func TestGuardKeepsWhatArrives(t *testing.T) {
	plain := func(t *testing.T) (net.Conn, net.Conn) { return net.Pipe() }
	for name, connect := range map[string]func(*testing.T) (net.Conn, net.Conn){"socket": pair, "no socket": plain} {
		t.Run(name, func(t *testing.T) {
			a, b := connect(t)
			var no atomic.Bool
			r := socket.NewReader(b, func() bool { return !no.Load() })
			go func() { _, _ = a.Write([]byte("one")) }()
			var p [8]byte
			if n, err := r.Read(p[:]); err != nil || n != 3 {
				t.Fatal(n, err)
			}
			no.Store(true)
			go func() { _, _ = a.Write([]byte("two")) }()
			if n, err := r.Read(p[:]); n != 0 || !errors.Is(err, socket.ErrGuard) {
				t.Fatal(n, err)
			}
		})
	}
}
