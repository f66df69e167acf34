package file_test

import (
	"errors"
	"math"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// headroom asks for room at an offset and writes as much as there is.
func headroom(t *testing.T, h *file.Handle, off, n uint64) (uint64, error) {
	t.Helper()
	fit, err := h.FitQuota(ctx, off, n)
	if err == nil {
		ok(t, h.WriteAt(ctx, make([]byte, fit), off))
	}
	return fit, err
}

func TestWhatDoesNotFitAQuotaIsNotWritten(t *testing.T) {
	c := filetest.New()
	c.SetQuota(100)
	a, _ := newFS(c)
	f, g := create(t, a, "f"), create(t, a, "g")
	for _, step := range []struct {
		h            *file.Handle
		off, n, want uint64
	}{
		{f, 0, 60, 60}, {g, 0, 30, 30}, // neither is committed
		{f, 60, 20, 10}, {f, 70, 20, 0}, {g, 30, 1, 0},
		{f, 0, 70, 70}, {f, 65, 10, 5}, // what is there has space
		{g, 1000, 5, 0}, // a hole counts
	} {
		got, err := headroom(t, step.h, step.off, step.n)
		if got != step.want || errors.Is(err, ashlar.Quota) != (step.want == 0) {
			t.Errorf("%d bytes at %d: room for %d, %v; want %d", step.n, step.off, got, err, step.want)
		}
	}
	if fit, err := g.FitQuota(ctx, 2000, 0); fit != 0 || err != nil {
		t.Errorf("no bytes at 2000: room for %d, %v", fit, err)
	}
	ok(t, f.Close(ctx))
	ok(t, g.Close(ctx))
	if err := open(t, a, "g", rw).Allocate(ctx, 0, 31, false); !errors.Is(err, ashlar.Quota) {
		t.Errorf("fallocate: %v", err)
	}
}

// What two clients write at one time may be more than there is space for. One of
// them is told so at close, once, and has what was committed before.
func TestTheLeaderHasTheLastWordOnAQuota(t *testing.T) {
	c := filetest.New()
	c.SetQuota(100)
	a, _ := newFS(c)
	b, _ := newFS(c)
	f, g := create(t, a, "f"), create(t, b, "g")
	for _, h := range []*file.Handle{f, g} {
		if n, err := headroom(t, h, 0, 10); n != 10 || err != nil {
			t.Fatal(n, err)
		}
		ok(t, h.Sync(ctx, false))
	}
	for _, h := range []*file.Handle{f, g} {
		if n, err := headroom(t, h, 10, 60); n != 60 || err != nil {
			t.Fatal(n, err)
		}
	}
	ok(t, f.Close(ctx))
	if err := g.Flush(ctx); !errors.Is(err, ashlar.Quota) {
		t.Errorf("close of what has no room: %v", err)
	}
	if n, err := headroom(t, g, 10, 20); n != 20 || err != nil {
		t.Errorf("20 bytes that have room: %d, %v", n, err)
	}
	ok(t, g.Close(ctx))
	if at, err := a.GetAttr(ctx, root, g.Inode()); err != nil || at.Size != 30 {
		t.Errorf("the file has %d bytes, %v", at.Size, err)
	}
}

func TestWithoutAQuotaHardlyAnybodyAsks(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	f := create(t, a, "f")
	for n := range uint64(1000) {
		if fit, err := f.FitQuota(ctx, n<<30, math.MaxUint32); fit != math.MaxUint32 || err != nil {
			t.Fatal(fit, err)
		}
	}
	if n := c.Count("StatFS"); n > 5 { // one in two seconds
		t.Errorf("asked %d times", n)
	}
}

// A file that was removed under a lease makes space, though the leader hears of it later.
func TestWhatWasJustRemovedHereMakesRoom(t *testing.T) {
	c := filetest.New()
	a, _ := buffering(t, c)
	c.SetQuota(100)
	f, g := create(t, a, "f"), create(t, a, "g")
	if n, err := headroom(t, f, 0, 80); n != 80 || err != nil {
		t.Fatal(n, err)
	}
	ok(t, f.Sync(ctx, false))
	ok(t, f.Close(ctx))
	ok(t, g.Sync(ctx, false))
	journaled := c.Count("Remove")
	_, err := a.Remove(ctx, root, a.Root(), "f", false)
	ok(t, err)
	if c.Count("Remove") != journaled {
		t.Fatal("the leader removed it")
	}
	if n, err := headroom(t, g, 0, 60); n != 60 || err != nil {
		t.Errorf("room for %d bytes, %v", n, err)
	}
	ok(t, g.Close(ctx))
}
