package file_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// small makes a small file, and returns what closing it does.
func small(t *testing.T, fs *file.FS, name string) error {
	t.Helper()
	h := create(t, fs, name)
	if n, err := headroom(t, h, 0, 8); n != 8 || err != nil {
		t.Fatal(n, err)
	}
	return h.Close(ctx)
}

// Files are closed, and before they are written others fill the disks and the quota. They
// are there all the same; what is closed from then on is told that it has no space.
func TestWhatWasClosedHasRoom(t *testing.T) {
	c := filetest.New()
	c.SetQuota(1 << 40)
	a, cl := newWriteBehind(c)
	gate := make(chan struct{})
	cl.SetFault(func(op string) error {
		if op == "write" {
			<-gate
		}
		return nil
	})
	for k := range 5 {
		ok(t, small(t, a, fmt.Sprint("f", k)))
	}
	c.Fill()
	c.SetQuota(1)
	close(gate)
	b, _ := newFS(c)
	for k := range 5 {
		h := open(t, b, fmt.Sprint("f", k), file.Read)
		if got := contents(t, h); len(got) != 8 {
			t.Errorf("f%d has %d bytes", k, len(got))
		}
		ok(t, h.Close(ctx))
	}
	h := create(t, a, "late")
	ok(t, h.WriteAt(ctx, make([]byte, 8), 0))
	if err := h.Close(ctx); !errors.Is(err, ashlar.NoSpace) && !errors.Is(err, ashlar.Quota) {
		t.Errorf("close of what has no room: %v", err)
	}
	ok(t, a.Close(ctx))
}

// What does not fit into the reservation is written before its close returns: so is all if
// the leader grants none. What was written makes space.
func TestClosesBeyondTheReservationWait(t *testing.T) {
	for reservation, want := range map[uint64]int{0: 0, 30 << 10: 2} {
		c := filetest.New()
		c.Reservation = reservation
		a, cl := newWriteBehind(c)
		gate := make(chan struct{})
		wrote := make(chan string, 10)
		cl.SetFault(func(op string) error {
			if op == "write" {
				wrote <- op
				<-gate
			}
			return nil
		})
		for k := range want {
			ok(t, small(t, a, fmt.Sprint("f", k)))
		}
		done := make(chan error, 1)
		go func() { done <- small(t, a, "waits") }()
		for range want + 1 {
			<-wrote
		}
		select {
		case err := <-done:
			t.Errorf("allowance %d: closed before it was written: %v", reservation, err)
			done <- err
		default:
		}
		close(gate)
		ok(t, <-done)
		if reservation > 0 {
			waitFor(t, "all are written", func() bool { return !a.Pending(c.Inode("f0")) && !a.Pending(c.Inode("f1")) })
		}
		ok(t, small(t, a, "more"))
		ok(t, a.Close(ctx))
	}
}

// (echo; cat large) > f: the first of them closes its descriptor, and the second writes on. Room was
// set aside for the line, and not for what follows: that would take what others count on.
func TestWhoWritesOnAfterACloseHasNoRoomForIt(t *testing.T) {
	c := filetest.New()
	a, _ := newWriteBehind(c)
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, make([]byte, 8), 0))
	ok(t, h.Flush(ctx))
	c.Fill()
	told, piece := error(nil), make([]byte, file.PieceSize)
	for off := uint64(8); told == nil; off += file.PieceSize {
		if told = h.WriteAt(ctx, piece, off); off > 1<<30 {
			t.Fatal("a full volume took 1 GiB")
		}
	}
	if !errors.Is(told, ashlar.NoSpace) {
		t.Error(told)
	}
	if err := h.Close(ctx); err != nil {
		t.Errorf("told once more: %v", err)
	}
	ok(t, a.Close(ctx))
}

// A program writes on until it hears that there is no space, in the middle of a large file.
// The file ends where the first thing is missing; who knows of that may write on.
func TestAFileEndsWhereItHadNoRoom(t *testing.T) {
	c := filetest.New()
	a, _ := newWriteBehind(c)
	h := create(t, a, "f")
	piece := bytes.Repeat([]byte{1}, file.PieceSize)
	for k := range uint64(3) {
		ok(t, h.WriteAt(ctx, piece, k*file.PieceSize))
	}
	ok(t, h.Sync(ctx, false))
	c.Fill()
	told, end := error(nil), uint64(3*file.PieceSize)
	for off := end; told == nil; off += file.PieceSize {
		if told = h.WriteAt(ctx, piece, off); off > 1<<30 {
			t.Fatal("nobody is told")
		}
	}
	if !errors.Is(told, ashlar.NoSpace) {
		t.Errorf("a write without room: %v", told)
	}
	ok(t, h.Sync(ctx, false))
	if at := h.Attr(); at.Size != end {
		t.Errorf("it has %d bytes, and %d were written", at.Size, end)
	}
	c.Empty()
	ok(t, h.WriteAt(ctx, piece, end+file.PieceSize))
	ok(t, h.Close(ctx))
	if at := h.Attr(); at.Size != end+2*file.PieceSize {
		t.Errorf("it has %d bytes after a write further on", at.Size)
	}
}
