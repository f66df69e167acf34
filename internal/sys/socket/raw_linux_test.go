//go:build !portable

package socket_test

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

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

// The caller keeps the bytes that a full socket does not accept.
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
