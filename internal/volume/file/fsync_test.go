package file_test

import (
	"bytes"
	"errors"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// An fsync covers what was written before it began. If it were taken to cover more, the
// next would do nothing.
func TestAnFsyncUnderWayDoesNotCoverWhatOthersWroteMeanwhile(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, make([]byte, file.PieceSize), 0))
	ok(t, h.Flush(ctx))
	synced, gate := make(chan struct{}), make(chan struct{})
	var once sync.Once
	cl.Synced = func() { once.Do(func() { close(synced); <-gate }) }
	done := make(chan error)
	go func() { done <- h.Sync(ctx, false) }()
	<-synced
	other := open(t, b, "f", rw)
	ok(t, other.WriteAt(ctx, []byte("other"), 0))
	ok(t, other.Close(ctx))
	if got := contents(t, h); string(got[:5]) != "other" {
		t.Fatalf("read %q", got[:5])
	}
	close(gate)
	ok(t, <-done)
	ok(t, h.Sync(ctx, false))
	c.PowerLoss()
	if got := contents(t, open(t, b, "f", file.Read)); !bytes.HasPrefix(got, []byte("other")) {
		t.Errorf("%q after fsync and a power loss", got[:5])
	}
}

// Without the lease, others may have data of the file in their buffers, which an fsync has
// to cover.
func TestAnFsyncThatCanNotAskForWhatOthersWroteFails(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	ok(t, create(t, b, "f").Close(ctx))
	h := open(t, a, "f", rw)
	other := open(t, b, "f", rw)
	ok(t, other.WriteAt(ctx, []byte("other"), 0)) // and not flushed
	cl.SetFault(func(op string) error {
		if op == "AcquireLease" {
			return ashlar.E("lease", ashlar.Timeout, "", nil)
		}
		return nil
	})
	if err := h.Sync(ctx, false); !errors.Is(err, ashlar.Timeout) {
		t.Errorf("got %v, want the reason", err)
	}
	ok(t, other.Close(ctx))
}

// A copy that comes into the object during a sync is not covered by it.
func TestACopyDuringASyncIsSyncedByTheNext(t *testing.T) {
	c := filetest.New()
	fs, cl := newFS(c)
	src, h := create(t, fs, "src"), create(t, fs, "f")
	want := bytes.Repeat([]byte{1}, 5000)
	ok(t, src.WriteAt(ctx, want, 0))
	ok(t, src.Sync(ctx, false))
	ok(t, h.WriteAt(ctx, make([]byte, 5000), 0))
	ok(t, h.Sync(ctx, false))
	onceAt(cl, "write", func() { ok(t, h.Sync(ctx, false)) })
	_, err := h.CopyFrom(ctx, src, 0, 0, 5000)
	ok(t, err)
	ok(t, h.Sync(ctx, false))
	c.PowerLoss()
	if got := contents(t, h); !bytes.Equal(got, want) {
		t.Errorf("%d bytes that begin with %d after a sync and a loss of power", len(got), got[0])
	}
}

// Who wrote was lost before his commit, and others have read it.
func TestAnFsyncCoversWhatALostClientWrote(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	b, away := newFS(c)
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, []byte("first"), 0))
	ok(t, h.Sync(ctx, false))
	failCommitsAfterAWrite(away)
	other := open(t, b, "f", rw)
	ok(t, other.WriteAt(ctx, []byte("other"), 0))
	if err := other.Flush(ctx); !errors.Is(err, ashlar.Timeout) {
		t.Fatal(err)
	}
	away.Expire()
	if got := contents(t, h); string(got) != "other" {
		t.Fatalf("read %q", got)
	}
	ok(t, h.Sync(ctx, false))
	c.PowerLoss()
	if got := contents(t, h); string(got) != "other" {
		t.Errorf("%q after fsync and a power loss", got)
	}
}
