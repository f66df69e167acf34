package nfs

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// another returns one more gateway of the cluster, which clients know by the same address.
func (s *setting) another(prepare ...func(*setting)) *setting {
	s.t.Helper()
	other := &setting{t: s.t, here: newMemory(s.t, s.here.c), mount: s.mount}
	var err error
	if other.server, err = NewServer(other.here, []byte("secret"), slog.New(slog.DiscardHandler)); err != nil {
		s.t.Fatal(err)
	}
	for _, f := range prepare {
		f(other)
	}
	other.export(admin.Export{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}})
	other.listen()
	return other
}

// eachMove runs a test for every way in which a client moves to another gateway. move returns that gateway.
func eachMove(t *testing.T, test func(t *testing.T, s *setting, move func() *setting)) {
	for name, move := range map[string]func(*setting) *setting{
		"handed over": func(s *setting) *setting { return s.another() },
		"stopped":     func(s *setting) *setting { s.server.Close(context.Background()); return s.another() },
		"lost":        func(s *setting) *setting { s.here.Expire(); return s.another() },
		"lost and back": func(s *setting) *setting {
			s.here.Expire()
			s.eventually("the loss is noticed", func() bool { return len(s.server.records.Records()) == 0 })
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetting(t)
			test(t, s, func() *setting { return move(s) })
		})
	}
}

func (s *setting) eventually(what string, f func() bool) {
	s.t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !f(); {
		if (<-tick.C).After(end) {
			s.t.Fatalf("never: %s", what)
		}
	}
}

// expire lets a lease pass.
func (s *setting) expire() {
	for range clientstate.Ticks + 1 {
		s.server.records.Tick()
	}
	s.eventually("silent clients are removed or marked as expired", func() bool {
		expiredLeases := s.expiredLeases()
		return !slices.ContainsFunc(s.server.records.Records(), func(t *clientstate.Record) bool {
			return !slices.ContainsFunc(expiredLeases, func(l wire.NFSExpiry) bool { return l.ID == t.ID() })
		})
	})
}

// follow goes on at another gateway as Linux does.
func (p *peer) follow(to *setting) {
	p.t.Helper()
	p.c = to.dial(0).c
	p.ask(p.sequence(0, p.seq[0]+1, true)).want(opSequence, errBadSession)
	p.ask(func(w *xdr.Writer) { w.Uint32(44); w.Fixed(p.session) }).want(44, ok)
	p.sessions++
	p.session, p.seq = p.ask(createSession(p.clientID, p.sessions)).want(43, ok).Fixed(16), [4]uint32{}
}

// wantHangUp waits for the end of the connection.
func (p *peer) wantHangUp() {
	p.t.Helper()
	_ = p.c.SetReadDeadline(time.Now().Add(time.Minute))
	if n, err := p.c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("the call is answered, or its connection stays: %v", err)
	}
}

// shareOp opens the current file.
func shareOp(owner string, access, deny uint32) op {
	return func(w *xdr.Writer) {
		for _, v := range []uint32{18, 0, access, deny, 0, 0} {
			w.Uint32(v)
		}
		w.Text(owner)
		w.Uint32(0)
		w.Uint32(claimFH)
	}
}

func downgradeOp(id stateID, access, deny uint32) op {
	return func(w *xdr.Writer) { w.Uint32(21); id.put(w); w.Uint32(0); w.Uint32(access); w.Uint32(deny) }
}

func freeOp(id stateID) op { return func(w *xdr.Writer) { w.Uint32(45); id.put(w) } }

// on does one operation with a file, which must have a status.
func (p *peer) on(f []byte, o op, st status) *answer {
	p.t.Helper()
	var w xdr.Writer
	o(&w)
	r := xdr.NewReader(w.Bytes())
	return p.do(putFH(f), o).want(22, ok).want(r.Uint32(), st)
}

func TestLocksOutliveTheirGateway(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		p := s.client("one", 0)
		id, f := p.open(p.at(), "f", "o")
		lock := p.on(f, lockOp(id, "process", writeLock, 0, 1), ok).stateID()
		lock = p.on(f, lockOp(lock, "", writeLock, 5, 1), ok).stateID()
		written := p.on(f, writeOp(lock, 0, unstable, "data"), ok).Fixed(16)[8:]
		next := move()

		q := next.client("two", 0)
		theirs, _ := q.open(q.at(), "f", "o")
		r := q.on(f, lockOp(theirs, "process", readLock, 0, 1), errDenied)
		if r.Fixed(28); string(r.Opaque(99)) != "nfs4 127.0.0.1" {
			t.Error("it is not told whose the lock is")
		}
		q.on(f, lockOp(theirs, "process", writeLock, 1, 1), ok) // there is no grace period
		q.on(f, closeOp(theirs), ok)

		p.follow(next)
		if bytes.Equal(p.on(f, commitOp, ok).Fixed(8), written) {
			t.Error("the client does not learn that what it wrote may be lost")
		}
		p.on(f, writeOp(lock, 0, fileSync, "more"), ok)
		p.on(f, freeOp(lock), errLocksHeld)
		if got := p.on(f, unlockOp(lock, 0, 1), ok).stateID(); got.seq != 3 || got.number != lock.number {
			t.Errorf("after %+v comes %+v", lock, got)
		}
		p.on(f, openFH(claimPrevious, 3), errNoGrace)
		p.on(f, closeOp(id), ok)
		p.on(f, readOp(id, 0, 1), errBadStateID)
		if s.wantUnlocked("f"); read(t, s.mount, "f") != "more" {
			t.Errorf("the file has %q", read(t, s.mount, "f"))
		}
	})
}

// RFC 8881, 2.10.6.5.
func TestAChangeIsMadeOnceThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		s.write("old", "first")
		s.write("from", "first")
		p := s.client("one", 0)
		dir := p.at()
		calls := [][]op{
			{putFH(dir), mkdir("d", 0o755), mkdir("e", 0o755), getFH},
			{putFH(dir), openOp("new", "o", 3, createGuarded), getFH},
			{putFH(dir), remove("old")},
			{putFH(dir), saveFH, func(w *xdr.Writer) { w.Uint32(29); w.Text("from"); w.Text("to") }},
		}
		var first []*answer
		for slot, ops := range calls {
			first = append(first, p.in(uint32(slot), ops...))
		}
		next := move()
		s.write("old", "second")
		s.write("from", "second")
		p.c = next.dial(0).c
		for slot, ops := range slices.Concat(calls, calls) {
			slot %= len(calls)
			p.seq[slot]--
			r, was := p.in(uint32(slot), ops...), first[slot].raw
			if r.status != ok || slot < 2 && !bytes.HasSuffix(r.raw, was[len(was)-handleBytes:]) {
				t.Errorf("call %d has status %d, or tells of another file", slot, r.status)
			}
		}
		if got := read(t, s.mount, "old") + read(t, s.mount, "from") + read(t, s.mount, "to"); got != "secondsecondfirst" {
			t.Errorf("the files have %q", got)
		}
		p.follow(next)
	})
}

func TestAnOpenCountsOnceThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		p := s.client("one", 0)
		_, f := p.open(p.at(), "f", "o")
		id := p.on(f, shareOp("o", 1, 0), ok).stateID()
		p.c = move().dial(0).c
		p.seq[0]--
		if again := p.on(f, shareOp("o", 1, 0), ok).stateID(); again != id || id.seq != 2 {
			t.Errorf("it is %+v, and was %+v", again, id)
		}
	})
}

func TestAWriteIsNotRepeatedAfterAHandOver(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	p.on(f, writeOp(id, 0, fileSync, "first"), ok)
	s.write("f", "later")
	p.c = s.another().dial(0).c
	p.seq[0]--
	if p.on(f, writeOp(id, 0, fileSync, "first"), ok); read(t, s.mount, "f") != "later" {
		t.Error("it was written again")
	}
}

// A write records no progress. It is repeated under the client's lock, and only once.
func TestAWriteIsRepeatedAfterADeathOnlyUntilItIsAnswered(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	p.on(f, lockOp(id, "process", writeLock, 0, 5), ok)
	write := writeOp(id, 0, fileSync, "first")
	p.on(f, write, ok)
	s.here.Expire()
	next := s.another()
	p.c = next.dial(0).c
	p.ask(p.sequence(0, p.seq[0], true), putFH(f), write).want(opSequence, errBadSession)
	q := next.client("two", 0)
	theirs, _ := q.open(q.at(), "f", "o")
	q.on(f, lockOp(theirs, "process", writeLock, 0, 5), errDenied)
	var was xdr.Writer
	p.sequence(0, p.seq[0], true)(&was)
	p.follow(next)
	p.on(f, write, ok)
	s.write("f", "later")
	p.ask(func(w *xdr.Writer) { w.Raw(was.Bytes()) }, putFH(f), write).want(opSequence, errBadSession)
	p.seq[0]--
	if p.on(f, write, ok); read(t, s.mount, "f") != "later" {
		t.Error("it was written once more")
	}
}

func TestFilesStayOpenThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		s.write("removed", "data")
		ino := s.here.c.Inode("removed")
		p := s.client("one", 0)
		dir := p.at()
		removed, f := p.open(dir, "removed", "o")
		if _, err := s.mount.Remove(t.Context(), superuser, filetest.Root, "removed", false); err != nil {
			t.Fatal(err)
		}
		young, g := p.open(dir, "young", "o")
		unused, h := p.open(dir, "unused", "o")
		next := move()
		s.mount.GiveBack([]ashlar.Inode{ino}) // which has the masters look who keeps it
		p.follow(next)
		if r := p.on(f, readOp(removed, 0, 9), ok); !r.Bool() || string(r.Opaque(9)) != "data" {
			t.Error("what was removed is not what it was")
		}
		p.on(h, readOp(young, 0, 1), errBadStateID)
		p.on(g, writeOp(young, 0, fileSync, "data"), ok)
		if again, _ := p.open(dir, "young", "o"); again.number != young.number || again.seq != 2 {
			t.Errorf("opened once more it is %+v, and was %+v", again, young)
		}
		p.on(h, closeOp(unused), ok)
		p.on(f, closeOp(removed), ok)
		s.eventually("what was removed and closed goes", func() bool { return !s.here.c.Exists(ino) })
	})
}

// RFC 8881, 9.7: every pair of opens, at one gateway and at two.
func TestOpensDenyEachOther(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	f := p.at("f")
	for _, q := range []*peer{p, s.client("two", 0), s.another().client("three", 0)} {
		for n := range uint32(12 * 12) {
			access, deny, access2, deny2 := n%3+1, n/3%4, n/12%3+1, n/36
			id := p.on(f, shareOp("first", access, deny), ok).stateID()
			if access&deny2 != 0 || deny&access2 != 0 {
				q.on(f, shareOp("second", access2, deny2), errShareDenied)
			} else {
				q.on(f, closeOp(q.on(f, shareOp("second", access2, deny2), ok).stateID()), ok)
			}
			p.on(f, closeOp(id), ok)
		}
	}
}

// ESXi locks a disk so.
func TestWhatIsDeniedStaysSoThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		s.write("f", "data")
		p := s.client("one", 0)
		f := p.at("f")
		id := p.on(f, shareOp("o", 3, 2), ok).stateID()
		next := move()
		q := next.client("two", 0)
		size := func(id stateID) op {
			return func(w *xdr.Writer) { w.Uint32(34); id.put(w); bitsOf(attrSize).write(w); w.Uint32(8); w.Uint64(2) }
		}
		q.on(f, shareOp("o", 2, 0), errShareDenied)
		q.on(f, writeOp(anonymous, 0, fileSync, "x"), errLocked)
		q.on(f, size(anonymous), errLocked)
		q.on(f, readOp(anonymous, 0, 1), ok)
		p.follow(next)
		p.on(f, size(id), ok)
		p.on(f, downgradeOp(id, 3, 1), errInval)
		p.on(f, downgradeOp(id, 3, 0), ok)
		q.on(f, shareOp("o", 2, 0), ok)
	})
}

// I-7.
func TestAWriteThatWasHeldUpDoesNotLand(t *testing.T) {
	held, resume := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() { close(held); <-resume })
	next := newSetting(t)
	s := next.another(func(s *setting) {
		s.here.SetFault(func(op string) error {
			if op == "AcquireLease" {
				hold()
			}
			return nil
		})
	})
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	s.write("f", "none") // which takes the lease
	p.send(p.sequence(1, 1, true), putFH(f), writeOp(id, 0, fileSync, "late"))
	<-held
	s.here.Expire()
	old := *p
	p.follow(next)
	p.on(f, writeOp(id, 0, fileSync, "good"), ok)
	close(resume)
	if old.wantHangUp(); read(t, s.mount, "f") != "good" {
		t.Error("it landed")
	}
}

func TestAClientIsNotTakenBackByWhatItSentBefore(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	old := *p
	p.follow(s.another())
	old.send(old.sequence(1, 1, true))
	old.wantHangUp()
	old.c = s.another(func(s *setting) { s.server.records.Local = func(netip.Addr) bool { return false } }).dial(0).c
	old.send(old.sequence(1, 1, true))
	old.wantHangUp()
	p.do(root).want(24, ok)
}

func TestALockThatIsWaitedForHoldsUpNoMove(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	h, err := s.mount.Open(t.Context(), superuser, s.here.c.Inode("f"), file.Write)
	if err == nil {
		err = h.WaitLock(t.Context(), wire.Lock{Class: wire.LockPOSIX, Type: wire.Exclusive, End: 9})
	}
	if err != nil {
		t.Fatal(err)
	}
	waits := s.here.c.Count("WaitLock")
	p.send(p.sequence(1, 1, true), putFH(f), lockOp(id, "process", writeLockWait, 0, 1))
	s.eventually("it waits", func() bool { return s.here.c.Count("WaitLock") > waits })
	old := *p
	p.follow(s.another())
	old.wantHangUp()
	if err := h.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.wantUnlocked("f")
	p.on(f, lockOp(id, "process", writeLockWait, 0, 1), ok)
}

// RFC 8881, 8.4.1.
func TestAClientThatWasStartedAnewHasNothingAtTheNextGateway(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		s.write("f", "data")
		p := s.client("one", 0)
		f := p.at("f")
		id := p.on(f, shareOp("o", 3, 2), ok).stateID()
		for n := range uint64(2 * wire.NFSEntriesMax) {
			p.on(f, lockOp(id, string(rune(n)), writeLock, n, 1), ok)
		}
		q := move().dial(0)
		q.begin("one", "second boot")
		s.wantUnlocked("f")
		q.on(f, readOp(id, 0, 1), errBadStateID)
		q.on(f, shareOp("other", 3, 3), ok)
	})
}

func TestAReadThatWaitsHoldsUpNoMove(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	away := make(chan struct{})
	defer close(away)
	writing := make(chan struct{}, 1)
	slow := newMemory(t, s.here.c)
	slow.SetFault(func(op string) error {
		if op == "write" {
			writing <- struct{}{}
			<-away
		}
		return nil
	})
	h, err := slow.fs.Open(t.Context(), superuser, s.here.c.Inode("f"), file.Write)
	if err == nil {
		err = h.WriteAt(t.Context(), []byte("data"), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.send(p.sequence(1, 1, true), putFH(f), readOp(id, 0, 4))
	<-writing // as its lease is recalled
	old := *p
	p.follow(s.another())
	old.wantHangUp()
}

func TestClientsWaitForAnExportThatCouldNotBeLookedUp(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	lock := p.on(f, lockOp(id, "process", writeLock, 0, 1), ok).stateID()
	var broken atomic.Bool
	next := s.another(func(s *setting) {
		s.here.SetFault(func(op string) error {
			if op == "FindVolume" && broken.Load() {
				return ashlar.IO
			}
			return nil
		})
	})
	next.export()
	p.follow(next)
	all := admin.Export{Volume: "main", Path: "/", Mount: "/main", Rules: []admin.ExportRule{everybody}}
	if broken.Store(true); next.server.Export(t.Context(), []admin.Export{all}, 8) == nil {
		t.Fatal("it is found")
	}
	p.do(putFH(f)).want(22, errDelay)
	broken.Store(false)
	next.export(all)
	p.on(f, freeOp(lock), errLocksHeld)
}
