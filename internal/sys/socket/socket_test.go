package socket_test

import (
	"bytes"
	"errors"
	"io"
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

func TestWhatIsWrittenIsRead(t *testing.T) {
	a, b := pair(t)
	var bufs net.Buffers
	var want []byte
	for i := range socket.BuffersMax {
		bufs = append(bufs, bytes.Repeat([]byte{byte(i + 1)}, 100*i+1))
		want = append(want, bufs[i]...)
	}
	go func() {
		w := socket.NewWriter(a)
		rest := socket.Beyond(bufs, w.Write(bufs))
		_, _ = rest.WriteTo(a)
		_ = a.Close()
	}()
	got, err := io.ReadAll(socket.NewReader(b, nil))
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%d bytes, want %d: %v", len(got), len(want), err)
	}
}

// What a full socket does not take is left to the caller.
func TestWriterDoesNotWait(t *testing.T) {
	a, _ := pair(t)
	w := socket.NewWriter(a)
	b := [][]byte{make([]byte, 1<<20)}
	for total := 0; total < 1<<30; total += len(b[0]) {
		if w.Write(b) < len(b[0]) {
			return
		}
	}
	t.Fatal("nobody reads, and yet everything was written")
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
