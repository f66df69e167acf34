package nfs

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// wantUnlocked has a mount lock a file.
func (s *setting) wantUnlocked(name string) {
	s.t.Helper()
	a, err := s.mount.Lookup(s.t.Context(), superuser, filetest.Root, name)
	if err != nil {
		s.t.Fatal(err)
	}
	h, err := s.mount.Open(s.t.Context(), superuser, a.Inode, file.Read|file.Write)
	if err != nil {
		s.t.Fatal(err)
	}
	defer h.Close(s.t.Context())
	if got, err := h.SetLock(s.t.Context(), wire.Lock{Class: wire.LockPOSIX, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd}); !got || err != nil {
		s.t.Errorf("%s is locked: %v", name, err)
	}
}

// records returns the masters' client records.
func (s *setting) records() []wire.NFSClientStatus {
	s.t.Helper()
	var r wire.NFSClientList
	if err := s.here.Do(s.t.Context(), superuser, &wire.ListNFSClients{Count: true}, &r); err != nil {
		s.t.Fatal(err)
	}
	return r.List
}

// Linux opens by its handle what it has looked up.
func TestTheModeOfAFileIsKeptToWhenItIsOpened(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	f := s.client("root", 0).at("f")
	_, err := s.mount.SetAttr(t.Context(), superuser, &wire.SetAttr{Inode: s.here.c.Inode("f"), Valid: wire.SetMode | wire.SetUID, Mode: 0o444, UID: 5})
	if err != nil {
		t.Fatal(err)
	}
	p := s.client("one", 5)
	p.do(putFH(f), openFH(claimFH, 2)).want(22, ok).want(18, errAccess)
	p.do(putFH(f), openFH(claimFH, 1)).want(22, ok).want(18, ok)
}

func TestAFileThatIsAlwaysOpenTakesNoMore(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	id, f := p.open(dir, "f", "o")
	for range 5 {
		id, _ = p.open(dir, "f", "o")
	}
	if n := s.records()[0].Opens; n != 1 {
		t.Errorf("it has %d notes", n)
	}
	p.do(putFH(f), writeOp(id, 0, fileSync, "data")).want(22, ok).want(38, ok)
}

// A file whose chunkservers are away holds up neither what else its client had, nor other clients.
func TestAFileThatCanNotBeClosedHoldsUpNoOther(t *testing.T) {
	away := make(chan struct{})
	defer close(away)
	s := newSetting(t).another(func(s *setting) {
		s.here.SetFault(func(op string) error {
			if op == "write" {
				<-away
			}
			return nil
		})
	})
	p := s.client("one", 0)
	dir := p.at()
	id, f := p.open(dir, "f", "o")
	p.do(putFH(f), writeOp(id, 0, unstable, "data")).want(22, ok).want(38, ok)
	id, g := p.open(dir, "g", "o")
	p.do(putFH(g), lockOp(id, "process", writeLock, 0, 1)).want(22, ok).want(12, ok)
	s.expire()
	s.wantUnlocked("g")
}

// The masters learn of it later, and then it takes nothing here but its state.
func TestAFileThatStaysOpenIsNoted(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	written := p.on(f, writeOp(id, 0, unstable, "data"), ok).Fixed(16)[8:]
	s.eventually("it is noted, and its handle closed", func() bool { return s.records()[0].Opens == 1 && !s.here.fs.IsOpen(s.here.c.Inode("f")) })
	if string(p.on(f, commitOp, ok).Fixed(8)) != string(written) {
		t.Error("the client is to write again what is not lost")
	}
	if s.here.c.PowerLoss(); read(t, s.mount, "f") != "data" {
		t.Error("what was committed is not durable")
	}
}

func TestAWriteThatFailedUnheardIsAskedForAgain(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	written := p.on(f, writeOp(id, smallMax, unstable, "data"), ok).Fixed(16)[8:]
	p.on(f, closeOp(id), ok)
	if r := p.do(putFH(f), commitOp); r.status == ok && string(r.want(22, ok).want(5, ok).Fixed(8)) == string(written) {
		t.Error("it counts as committed")
	}
}

// A failure is told once, and a client has many calls under way.
func TestAWriteWhoseFailureAnotherCallHeardIsNotCommitted(t *testing.T) {
	var hold atomic.Bool
	held, resume := make(chan struct{}), make(chan struct{})
	s := newSetting(t).another(func(s *setting) {
		s.here.SetFault(func(op string) error {
			if op == "sync" && hold.Swap(false) {
				close(held)
				<-resume
			}
			return nil
		})
	})
	s.write("f", "data")
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	written := p.on(f, writeOp(id, smallMax, unstable, "lost"), ok).Fixed(16)[8:]
	read(t, s.mount, "f") // which has it be sent
	first := *p
	first.c = s.dial(0).c
	hold.Store(true)
	first.send(p.sequence(1, 1, true), putFH(f), commitOp)
	<-held
	p.on(f, commitOp, errNoSpc)
	close(resume)
	if r := first.hear(); r.status == ok && bytes.HasSuffix(r.raw, written) {
		t.Error("it counts as committed")
	}
}

// Linux gives the name of an owner that has unlocked to the next process, of whichever user, without waiting for
// FREE_STATEID.
func TestAnOwnerKeepsItsLocksUntilItsLastOpenIsClosed(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	first, f := p.open(p.at(), "f", "first user")
	second, _ := p.open(p.at(), "f", "second user")
	p.on(f, unlockOp(p.on(f, lockOp(first, "process", writeLock, 0, 1), ok).stateID(), 0, 1), ok)
	p.on(f, lockOp(second, "process", writeLock, 0, 1), ok)
	p.on(f, closeOp(first), ok)
	p.on(f, lockOp(second, "other", writeLock, 0, 1), errDenied)
	p.on(f, closeOp(second), ok)
	s.wantUnlocked("f")
}
