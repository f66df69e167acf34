package file_test

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// commitLog is a file whose every write has been followed by a sync.
type commitLog struct {
	*file.Handle
	cluster       *filetest.Cluster
	writes, syncs atomic.Int32 // requests to the chunkservers
	failWrites    atomic.Bool
}

func newCommitLog(t *testing.T, flags file.Flags) *commitLog {
	l := &commitLog{cluster: filetest.New()}
	fs, cl := newFS(l.cluster)
	ok(t, create(t, fs, "log").Close(ctx))
	l.Handle = open(t, fs, "log", flags)
	for range 10 {
		ok(t, l.WriteAt(ctx, []byte("old"), 0))
		ok(t, l.Sync(ctx, false))
	}
	cl.SetFault(func(op string) error {
		switch {
		case op == "sync":
			l.syncs.Add(1)
		case op == "write" && l.failWrites.Load():
			return ashlar.E("write", ashlar.IO, "", nil)
		case op == "write":
			l.writes.Add(1)
		}
		return nil
	})
	return l
}

func TestAWriteAndItsSyncTakeOneRequestAndSurviveAPowerLoss(t *testing.T) {
	for _, flags := range []file.Flags{rw, rw | file.Through} {
		l := newCommitLog(t, flags)
		ok(t, l.WriteAt(ctx, []byte("new"), 0))
		ok(t, l.Sync(ctx, true))
		if l.writes.Load() != 1 || l.syncs.Load() != 0 {
			t.Errorf("flags %v: %d writes and %d syncs, want one write", flags, l.writes.Load(), l.syncs.Load())
		}
		l.cluster.PowerLoss()
		if got := contents(t, l.Handle); string(got) != "new" {
			t.Errorf("flags %v: %q after a power loss", flags, got)
		}
	}
}

func TestASecondWriteBeforeTheSyncIsBufferedAndSynced(t *testing.T) {
	l := newCommitLog(t, rw)
	for off := range uint64(100) {
		ok(t, l.WriteAt(ctx, []byte("x"), off))
	}
	ok(t, l.Sync(ctx, true))
	if l.writes.Load() != 2 {
		t.Errorf("%d requests, want one for the first write and one for the rest", l.writes.Load())
	}
	l.cluster.PowerLoss()
	if got := contents(t, l.Handle); !bytes.Equal(got, bytes.Repeat([]byte("x"), 100)) {
		t.Errorf("%q after a power loss", got)
	}
}

func TestASyncReportsTheFailureOfAWriteThatWasSentEarly(t *testing.T) {
	l := newCommitLog(t, rw)
	l.failWrites.Store(true)
	ok(t, l.WriteAt(ctx, []byte("new"), 0))
	if err := l.Sync(ctx, true); err == nil {
		t.Error("the sync succeeded")
	}
}
