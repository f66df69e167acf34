//go:build !portable

package socket_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestAReaderThatWaitedForABatchStillWakesForOneByte(t *testing.T) {
	a, b := pair(t)
	r := socket.NewReader(b, nil)
	got := make([]byte, 1<<20+1)
	// A read that times out has certainly waited.
	wait := func(p []byte) {
		t.Helper()
		for waited := false; !waited; waited = socket.Waited(r) {
			_ = b.SetReadDeadline(time.Now().Add(time.Millisecond))
			if _, err := r.Read(p); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal(err)
			}
		}
		_ = b.SetReadDeadline(time.Now().Add(time.Minute))
	}
	for _, size := range []int{len(got), 1} {
		want := bytes.Repeat([]byte{'x'}, size)
		socket.ExpectFull(r, size > 1)
		wait(got)
		go func() { _, _ = a.Write(want) }()
		if n, err := io.ReadAtLeast(r, got, size); err != nil || !bytes.Equal(got[:n], want) {
			t.Fatalf("read %d of %d bytes: %v", n, size, err)
		}
	}
}
