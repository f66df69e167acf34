package nfs

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// writeUnstable returns the write verifier.
func (p *peer) writeUnstable(f []byte, id stateID, off uint64, data string) string {
	p.t.Helper()
	return string(p.on(f, writeOp(id, off, unstable, data), ok).Fixed(16)[8:])
}

func (p *peer) commit(f []byte) string {
	p.t.Helper()
	return string(p.on(f, commitOp, ok).Fixed(8))
}

func TestALostWriteChangesOnlyTheVerifierOfItsFile(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, good := p.open(p.at(), "good", "o")
	fullID, full := p.open(p.at(), "full", "o")
	kept, lost := p.writeUnstable(good, id, 0, "data"), p.writeUnstable(full, fullID, smallMax, "lost")
	p.on(full, commitOp, errNoSpc)
	if p.commit(full) == lost {
		t.Error("the lost write counts as committed")
	}
	if p.on(full, closeOp(fullID), ok); p.commit(full) == lost {
		t.Error("the lost write counts as committed once the file was closed")
	}
	if p.commit(good) != kept {
		t.Error("the client must repeat the writes to another file")
	}

	s.eventually("all files have one verifier again", func() bool {
		s.server.records.Tick()
		return p.commit(full) == p.commit(good)
	})
	if p.commit(full) == lost {
		t.Error("the lost write counts as committed after a while")
	}
}

func TestAWriteBeyondAQuotaChangesNoVerifier(t *testing.T) {
	s := newSetting(t)
	if err := s.here.Do(t.Context(), superuser, &wire.SetQuota{Inode: filetest.Root, Set: wire.QuotaBytes, Bytes: 1 << 20}, nil); err != nil {
		t.Fatal(err)
	}
	p := s.client("one", 0)
	id, good := p.open(p.at(), "good", "o")
	fullID, full := p.open(p.at(), "full", "o")
	first, second := p.writeUnstable(good, id, 0, "data"), p.writeUnstable(full, fullID, 0, "data")
	p.on(full, writeOp(fullID, 2<<20, unstable, "more"), errDQuot)
	if p.commit(good) != first || p.commit(full) != second {
		t.Error("the client must repeat writes that were not lost")
	}
}

// stuck is objects whose writes wait until released, except those that begin with 'o'.
type stuck struct {
	*filetest.Client
	released chan struct{}
}

func (d stuck) WriteAt(ctx context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	if p[0] != 'o' {
		<-d.released
		return ashlar.E("write", ashlar.IO, "", nil)
	}
	return d.Client.WriteAt(ctx, ref, p, off, flags)
}

func TestAClientWhoseDataCannotBeStoredLeavesBufferSpaceForOthers(t *testing.T) {
	released := make(chan struct{})
	defer close(released)
	s := newSetting(t).another(func(s *setting) {
		m := s.here
		m.fs = file.New(file.Options{
			Meta: m.Client, Data: stuck{m.Client, released}, Volume: m.c.Volume(), Clock: clock.Real, Logger: slog.New(slog.DiscardHandler),
			Lease: func() time.Duration { return time.Minute },
		})
		m.Attach(m.fs)
	})
	p, q := s.client("stuck", 0), s.client("other", 0)
	id, f := q.open(q.at(), "other", "o")
	piece, ids, files := strings.Repeat("x", file.PieceSize), make([]stateID, 4), make([][]byte, 4)
	for n := range ids {
		ids[n], files[n] = p.open(p.at(), strconv.Itoa(n), "o")
	}
	const share = file.DirtyMax / 2 / file.PieceSize
	for n := range uint64(share) {
		p.writeUnstable(files[n%4], ids[n%4], n/4*file.PieceSize, piece)
	}
	p.send(p.sequence(1, 1, false), putFH(files[0]), writeOp(ids[0], share*file.PieceSize, unstable, piece))
	q.on(f, writeOp(id, 0, fileSync, "other"), ok)
	p.do(root).want(24, ok) // fails if the reply to the last write comes first
}

// The masters allow the session of a gateway only 512 waiting locks.
func TestOneMachineCannotTakeAllPlacesForWaitingLocks(t *testing.T) {
	const asked = 600
	s := newSetting(t)
	holder := s.client("holder", 0)
	id, f := holder.open(holder.at(), "f", "o")
	lock := holder.on(f, lockOp(id, "process", writeLock, 0, 2), ok).stateID()
	wait := func(machine string, owner, at uint64, granted chan<- bool) {
		x, err := s.server.records.Enter(t.Context(), clientstate.Who{Name: machine, Label: machine, Epoch: s.server.Epoch(), Load: loadVisitor})
		if err != nil {
			t.Error(err)
			return
		}
		defer x.Exit()
		got, _ := x.WaitLock(t.Context(), t.Context(), span{at, at}.lock(inodeOf(f), owner, wire.Shared)) // the test ends the others
		granted <- got
	}
	greedy, other := make(chan bool, asked), make(chan bool, 1)
	for owner := range uint64(asked) {
		go wait("greedy", 1+owner, 0, greedy)
	}
	s.eventually("each request waits or is refused", func() bool { return len(greedy)+s.here.c.Count("WaitLock") >= asked })
	waiting := s.here.c.Count("WaitLock")
	go wait("other", 1, 1, other)
	s.eventually("the other machine asks", func() bool { return s.here.c.Count("WaitLock") > waiting })
	if holder.on(f, unlockOp(lock, 1, 1), ok); waiting > asked/3 || !<-other {
		t.Errorf("one machine has %d waiting locks, or the other did not get its lock", waiting)
	}
}
