package object

import (
	"bytes"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAStartedReadIsReadOrRefused(t *testing.T) {
	t.Parallel()
	f := newFakes(t, 3, 3)
	s, o := f.store(t), ref(testChunk)
	p, got := noise(64<<10), make([]byte, 64<<10)
	ended := make(chan error, 1)
	start := func(off uint64, n int) bool {
		return s.StartRead(o, got[:n], off, func(err error) { ended <- err })
	}
	if start(0, 4096) {
		t.Fatal("begun in a group that is not known")
	}
	if err := s.WriteAt(t.Context(), o, p, 0, 0); err != nil {
		t.Fatal(err)
	}
	if !start(4096, 8192) {
		t.Fatal("not begun")
	}
	if err := <-ended; err != nil || !bytes.Equal(got[:8192], p[4096:12288]) {
		t.Fatalf("read something else, %v", err)
	}
	for _, c := range [][2]int{{1, 4096}, {0, 100}, {testChunk - 4096, 8192}, {0, 0}} {
		if start(uint64(c[0]), c[1]) {
			t.Errorf("%d bytes at %d were begun", c[1], c[0])
		}
	}
	spoil := func(r *wire.ReadReply) { r.Data[5]++ }
	for _, n := range f.nodes {
		n.spoil.Store(&spoil)
	}
	if !start(0, 4096) {
		t.Fatal("not begun")
	}
	if err := <-ended; !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("damaged on its way: %v", err)
	}
	for _, n := range f.nodes {
		n.silent.Store(true)
	}
	if !start(0, 4096) {
		t.Fatal("not begun")
	}
	if err := <-ended; !errors.Is(err, ashlar.Timeout) {
		t.Errorf("of a primary that does not answer: %v", err)
	}
}
