package nfs

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lockd is a client's machine, with a portmapper and a lock manager that gateways call.
type lockd struct {
	*peer3
	network  string
	portmap  uint16
	heard    [procGranted + asResults + 1]chan []byte // by procedure
	messages bool                                     // it sends those, as macOS does
	name     string
	nsmState int
	cookies  int
	file     string
}

func newLockd(t *testing.T, network string) *lockd {
	d := &lockd{network: network, name: "one", nsmState: 3}
	for i := range d.heard {
		d.heard[i] = make(chan []byte, 16)
	}
	serve := func(h oncrpc.Handler) uint16 {
		return netip.MustParseAddrPort(serveAt(t, oncrpc.NewServer(h, 8<<10, slog.New(slog.DiscardHandler)), network).String()).Port()
	}
	d.portmap = serve(portmap.Map{Programs: []portmap.Program{nlmProgram}, Port: serve(d)})
	return d
}

func (d *lockd) Serve(_ context.Context, c *oncrpc.Call, args *xdr.Reader, _ *xdr.Writer) oncrpc.Status {
	d.heard[c.Procedure] <- bytes.Clone(args.Left())
	return oncrpc.Silence
}

func (d *lockd) mount(s *setting) *lockd {
	b := &s.server.v3.callbacks
	b.mu.Lock()
	b.portmap = d.portmap
	b.mu.Unlock()
	d.peer3 = s.mount3(d.network)
	return d
}

// lockd returns a machine that has made the file f, which its locks are of.
func (s *setting) lockd(network string) *lockd {
	d := newLockd(s.t, network).mount(s)
	d.file = d.create("f", 0o644)
	return d
}

func (d *lockd) hear(procedure uint32) results3 {
	d.t.Helper()
	var r xdr.Reader
	select {
	case b := <-d.heard[procedure]:
		r = xdr.NewReader(b)
	case <-time.After(30 * time.Second):
		d.t.Fatalf("no call of procedure %d comes", procedure)
	}
	return results3{&r, d.t}
}

// ask makes a call or sends a message, and returns the status of its results.
func (d *lockd) ask(procedure uint32, args ...any) (_ nlmStatus, r results3) {
	d.t.Helper()
	d.cookies++
	cookie := string(pack(d.cookies))
	if !d.messages {
		r = d.call(nlmProgram, procedure, cookie, args)
	} else if err := d.rpc.Send(d.t.Context(), d.header(nlmProgram, procedure+asMessage), pack(cookie, args)); err != nil {
		d.t.Fatal(err)
	} else {
		r = d.hear(procedure + asResults)
	}
	if r.text() != cookie {
		d.t.Fatal("the results have another cookie")
	}
	return nlmStatus(r.Uint32()), r
}

func (d *lockd) want(want nlmStatus, procedure uint32, args ...any) results3 {
	d.t.Helper()
	st, r := d.ask(procedure, args...)
	if st != want {
		d.t.Fatalf("procedure %d: status %d, want %d", procedure, st, want)
	}
	return r
}

// bytes is an nlm4_lock.
func (d *lockd) bytes(pid int, off, n uint64) []any {
	return []any{d.name, d.file, "lockd", pid, off, n}
}

// lock, wait and unlock are of the whole file, exclusively.
func (d *lockd) lock(want nlmStatus, pid int) {
	d.t.Helper()
	d.want(want, procLock, false, true, d.bytes(pid, 0, 0), false, d.nsmState).rest()
}

func (d *lockd) wait(want nlmStatus, pid int) {
	d.t.Helper()
	d.want(want, procLock, true, true, d.bytes(pid, 0, 0), false, d.nsmState).rest()
}

func (d *lockd) unlock(pid int) {
	d.t.Helper()
	d.want(nlmGranted, procUnlock, d.bytes(pid, 0, 0)).rest()
}

// granted waits for the grant of what wait asked for, and returns its cookie.
func (d *lockd) granted(pid int) string {
	d.t.Helper()
	r := d.hear(procGranted + asMessage)
	cookie := r.text()
	r.rest(true, d.bytes(pid, 0, 0))
	return cookie
}

// answer answers a grant, and waits until the gateway is done with that.
func (d *lockd) answer(s *setting, cookie string, st nlmStatus) {
	d.t.Helper()
	d.call(nlmProgram, procGranted+asResults, cookie, int(st))
	s.eventually("nobody waits", func() bool {
		for _, t := range s.server.records.Records() {
			if l, is := t.State.(*locker); is {
				l.mu.Lock()
				defer l.mu.Unlock()
				if len(l.processes) > 0 {
					return false
				}
			}
		}
		return true
	})
}

// atMount returns what sets a lock of all of a file at the mount.
func (s *setting) atMount(f string) func(wire.LockType) bool {
	h, err := s.mount.Open(s.t.Context(), superuser, inodeOf([]byte(f)), file.Read|file.Write)
	if err != nil {
		s.t.Fatal(err)
	}
	return func(t wire.LockType) bool {
		granted, err := h.SetLock(s.t.Context(), wire.Lock{Class: wire.LockPOSIX, Type: t, Owner: 1, End: wire.LockEnd})
		if err != nil {
			s.t.Fatal(err)
		}
		return granted
	}
}

func TestNLMLocksAreThoseOfMountsAndVersion4(t *testing.T) {
	s := newSetting(t)
	d, p := s.lockd("tcp"), s.client("four", 0)
	mount := s.atMount(d.file)
	id, f := p.open(p.at(), "f", "o")

	d.want(nlmGranted, procLock, false, false, d.bytes(1, 10, 5), false, d.nsmState)
	d.want(nlmGranted, procTest, true, d.bytes(1, 0, 0)).rest()
	d.want(nlmGranted, procTest, false, d.bytes(2, 0, 0)).rest()
	d.want(nlmDenied, procTest, true, d.bytes(2, 14, ^uint64(0))).rest(false, 1, "nfs3 127.0.0.1", uint64(10), uint64(5))
	if mount(wire.Exclusive) {
		t.Error("a mount gets the lock")
	}
	p.on(f, lockOp(id, "process", writeLock, 14, 1), errDenied)
	p.on(f, lockOp(id, "other", writeLock, 15, 1), ok)
	d.lock(nlmDenied, 1)
	d.unlock(1)
	p.on(f, closeOp(id), ok)
	if !mount(wire.Shared) {
		t.Error("a mount does not get the lock")
	}
	d.lock(nlmDenied, 1)
	mount(wire.Unlocked)
	d.lock(nlmGranted, 1)
}

func TestNLMRefusesWhatCanNotBeLocked(t *testing.T) {
	s := newSetting(t)
	d := s.lockd("tcp")
	d.want(nlmFBig, procTest, true, d.bytes(1, 1<<63, 1))
	d.do(ok, setattr3, d.file, mode3(0o600), false)
	d.uid = 5
	d.lock(nlmFailed, 1)
	d.uid = 0
	x := exportOf("main", "/", "/main")
	x.Rules = []admin.ExportRule{{To: admin.AllAddresses, ReadOnly: true, AnyPort: true}}
	s.export(x)
	d.lock(nlmROFS, 1)
	d.file = "none"
	d.lock(nlmStale, 1)
	d.want(nlmStale, procUnlock, d.bytes(1, 0, 0))
}

func TestNLMWhoWaitsIsCalledBack(t *testing.T) {
	for _, x := range []struct {
		network  string
		messages bool
	}{{"udp", false}, {"udp", true}, {"tcp", true}} {
		s := newSetting(t)
		d := s.lockd(x.network)
		d.messages = x.messages
		d.lock(nlmGranted, 1)
		d.wait(nlmBlocked, 2)
		d.wait(nlmBlocked, 3)
		d.wait(nlmBlocked, 3)
		d.want(nlmGranted, procCancel, true, true, d.bytes(2, 0, 0))
		d.unlock(1)
		d.answer(s, d.granted(3), nlmGranted)
		d.want(nlmDenied, procCancel, true, true, d.bytes(3, 0, 0))
		d.want(nlmDenied, procTest, false, d.bytes(1, 0, 1)).rest(true, 3, "nfs3 127.0.0.1", uint64(0), uint64(0))
	}
}

func TestNLMARefusedGrantIsGivenBackOnlyIfTheClientCanNotHaveIt(t *testing.T) {
	s := newSetting(t)
	d := s.lockd("udp")
	d.lock(nlmGranted, 1)
	grant := func(from, to int) string {
		t.Helper()
		d.wait(nlmBlocked, to)
		d.unlock(from)
		return d.granted(to)
	}
	d.answer(s, grant(1, 2), nlmDenied)
	d.lock(nlmGranted, 1)

	cookie := grant(1, 2)
	d.wait(nlmGranted, 2) // it has asked by itself meanwhile
	d.answer(s, cookie, nlmDenied)
	d.lock(nlmDenied, 1)

	grant(2, 3) // it takes that, and its answer is lost
	d.answer(s, d.granted(3), nlmDenied)
	d.lock(nlmDenied, 1)

	for pid := 3; pid <= 4; pid++ { // it has a shared lock from before
		d.want(nlmGranted, procLock, false, false, d.bytes(pid, 0, 0), false, d.nsmState)
	}
	d.answer(s, grant(3, 4), nlmDenied)
	d.lock(nlmDenied, 1)
}

func TestNLMTellsOfADeadlock(t *testing.T) {
	s := newSetting(t)
	d := s.lockd("udp")
	d.want(nlmGranted, procLock, false, true, d.bytes(1, 1, 1), false, d.nsmState)
	d.want(nlmGranted, procLock, false, true, d.bytes(2, 2, 1), false, d.nsmState)
	d.wait(nlmBlocked, 1)
	d.peer3 = s.mount3("tcp")
	d.wait(nlmDeadlock, 2)
}

func TestNLMAnUnlockThatComesAgainUnlocksNothing(t *testing.T) {
	d := newSetting(t).lockd("udp")
	for range 2 {
		d.lock(nlmGranted, 1)
		d.xid = 7
		d.call(nlmProgram, procUnlock, "cookie", d.bytes(1, 0, 0))
		d.xid = 0
	}
	d.lock(nlmDenied, 2)
}

func TestNLMLocksGoWhenTheirMachineIsStartedAnew(t *testing.T) {
	s := newSetting(t)
	d := s.lockd("udp")
	d.lock(nlmGranted, 1)
	s.expire()
	d.wait(nlmBlocked, 2)
	d.call(nsmProgram, procNotify, "two", 5) // which has the same address
	d.call(nsmProgram, procNotify, "one", 3) // old news
	d.lock(nlmDenied, 3)
	d.call(nsmProgram, procNotify, "One.example.org", 5)
	d.nsmState = 5
	d.lock(nlmGranted, 3)

	d.nsmState = 7
	d.lock(nlmGranted, 4)
	d.call(nsmProgram, procNotify, "one", 7)
	d.call(nsmProgram, procNotify, "one", 5)
	d.lock(nlmDenied, 5)
	d.call(nlmProgram, procFreeAll, "one", 7)
	d.want(nlmGranted, procUnmonitoredLock, true, true, d.bytes(5, 0, 0), false, 0)
	d.want(nlmDenied, procUnmonitoredLock, true, true, d.bytes(6, 0, 0), false, 0)
}

func TestNLMLocksAreFreedOnlyFromAPortThatAllExportsTake(t *testing.T) {
	s := newSetting(t)
	d := s.lockd("udp")
	d.lock(nlmGranted, 1)
	s.mkdir(s.mount.Root(), "d")
	s.export(exportOf("main", "/", "/main"), admin.Export{Volume: "main", Path: "/d", Mount: "/d", Rules: []admin.ExportRule{{To: admin.AllAddresses}}})
	d.call(nsmProgram, procNotify, d.name, d.nsmState+2)
	d.call(nlmProgram, procFreeAll, d.name, 0)
	d.lock(nlmDenied, 2)
}

func TestNLMLocksAndWaitersOutliveTheirGateway(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		d := s.lockd("udp")
		mount, held := s.atMount(d.file), d.file
		d.lock(nlmGranted, 1)
		d.file = d.create("g", 0o644)
		other := s.atMount(d.file)
		other(wire.Exclusive)
		d.wait(nlmBlocked, 2)

		next := move()
		if d.mount(next); mount(wire.Shared) {
			t.Error("the lock is lost")
		}
		next.server.fetchLockers(t.Context(), netip.MustParseAddrPort(next.addr).Addr())
		other(wire.Unlocked)
		d.answer(next, d.granted(2), nlmGranted)
		d.file = held
		d.call(nsmProgram, procNotify, d.name, d.nsmState)
		d.lock(nlmDenied, 3)
		if d.unlock(1); !mount(wire.Exclusive) || other(wire.Shared) {
			t.Error("the locks are not as the client knows them")
		}
	})
}

func TestNLMSharesAreOpensOfVersion4(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		const none, reading, writing = 0, 1, 2
		d := s.lockd("tcp")
		share := func(want nlmStatus, procedure uint32, owner string, deny, access int) {
			t.Helper()
			d.want(want, procedure, d.name, d.file, owner, deny, access, false).rest(0)
		}
		share(nlmGranted, procShare, "a", writing, writing)
		s = move()
		d.mount(s).write(ok, d.file, fileSync, "its own")
		share(nlmDenied, procShare, "b", none, writing)
		p, f := s.client("four", 0), []byte(d.file)
		p.on(f, shareOp("o", writing, none), errShareDenied)
		share(nlmGranted, procUnshare, "a", none, none)
		share(nlmGranted, procShare, "b", reading, writing)
		d.call(nlmProgram, procFreeAll, d.name, 0)
		p.on(f, shareOp("o", reading, writing), ok)
		share(nlmDenied, procShare, "a", none, writing)
		d.write(errAccess, d.file, fileSync, "denied")
	})
}
