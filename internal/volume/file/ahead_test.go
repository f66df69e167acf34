package file_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAStreamWithGapsIsReadAheadAndCoherent(t *testing.T) {
	c := filetest.New()
	one, cl := newFS(c)
	two, _ := newFS(c)
	h := create(t, one, "a")
	const part, step, parts = 4096, 20480, 64
	data := make([]byte, part+step*(parts-1))
	for i := range data {
		data[i] = byte(i / part * 7)
	}
	ok(t, h.WriteAt(ctx, data, 0))
	ok(t, h.Close(ctx))

	var reads atomic.Int32
	cl.SetFault(func(op string) error {
		if op == "read" {
			reads.Add(1)
		}
		return nil
	})
	read := func(h *file.Handle, k int) {
		t.Helper()
		p := make([]byte, part)
		if n, err := h.ReadAt(ctx, p, uint64(k*step)); n != part || err != nil || !bytes.Equal(p, data[k*step:][:part]) {
			t.Fatalf("part %d: %d bytes that begin with %d, %v", k, n, p[0], err)
		}
	}
	h = open(t, one, "a", rw)
	for k := range 20 {
		read(h, k)
	}
	waitFor(t, "reads ahead", func() bool { return reads.Load() == 28 })

	// What was read ahead is of no use once somebody, here or elsewhere, wrote.
	other := open(t, two, "a", rw)
	copy(data[21*step:], "from the other")
	ok(t, other.WriteAt(ctx, data[21*step:][:part], 21*step))
	for k := 20; k < 30; k++ {
		read(h, k)
	}
	copy(data[32*step:], "from here")
	ok(t, h.WriteAt(ctx, data[32*step:][:part], 32*step))
	for k := 30; k < parts; k++ {
		read(h, k)
	}
	for k := parts - 1; k >= 0; k-- { // and backwards
		read(h, k)
	}
	if n := reads.Load(); n > 3*parts {
		t.Errorf("%d reads for %d", n, 2*parts)
	}
	ok(t, other.Close(ctx))
	ok(t, h.Close(ctx))
}

// Somebody writes to the file, others see it, and he is lost before the leader knows: the
// file has the version that it had when it was read ahead.
func TestWhatWasReadAheadUnderAnotherLeaseIsNotUsed(t *testing.T) {
	c := filetest.New()
	one, cl := newFS(c)
	two, away := newFS(c)
	h := create(t, one, "a")
	const part, step = 4096, 20480
	ok(t, h.WriteAt(ctx, bytes.Repeat([]byte{1}, 20*step), 0))
	ok(t, h.Close(ctx))

	var reads atomic.Int32
	cl.SetFault(func(op string) error {
		if op == "read" {
			reads.Add(1)
		}
		return nil
	})
	read := func(h *file.Handle, k int) byte {
		t.Helper()
		p := make([]byte, part)
		_, err := h.ReadAt(ctx, p, uint64(k*step))
		ok(t, err)
		return p[0]
	}
	h = open(t, one, "a", file.Read)
	for k := range 10 {
		read(h, k)
	}
	waitFor(t, "reads ahead", func() bool { return reads.Load() == 18 })

	failCommitsAfterAWrite(away)
	other := open(t, two, "a", rw)
	ok(t, other.WriteAt(ctx, bytes.Repeat([]byte{2}, part), 10*step))
	if err := other.Flush(ctx); !errors.Is(err, ashlar.Timeout) {
		t.Fatal(err)
	}
	away.Expire()
	if got := read(open(t, one, "a", file.Read), 10); got != 2 {
		t.Fatalf("who opens the file reads %d, want 2", got)
	}
	if got := read(h, 10); got != 2 {
		t.Errorf("who has it open reads %d after others have read 2", got)
	}
}
