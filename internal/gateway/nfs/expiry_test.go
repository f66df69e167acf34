package nfs

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// expiredLeases returns the masters' records of expired leases.
func (s *setting) expiredLeases() []wire.NFSExpiry {
	s.t.Helper()
	var r wire.NFSExpiries
	if err := s.here.Do(s.t.Context(), superuser, &wire.ListNFSExpiries{}, &r); err != nil {
		s.t.Fatal(err)
	}
	return r.List
}

// silentHolder is a client that denied writing to the file f, locked its first byte, and then was silent for a lease.
type silentHolder struct {
	*peer
	file []byte
	lock stateID
}

func (s *setting) silentHolder() silentHolder {
	s.t.Helper()
	s.write("f", "data")
	p := s.client("silent", 0)
	f := p.at("f")
	id := p.on(f, shareOp("o", 3, 2), ok).stateID()
	lock := p.on(f, lockOp(id, "process", writeLock, 0, 1), ok).stateID()
	s.expire()
	return silentHolder{p, f, lock}
}

func testLockOp(w *xdr.Writer) {
	w.Uint32(13)
	w.Uint32(writeLock)
	w.Uint64(0)
	w.Uint64(1)
	w.Uint64(0)
	w.Text("tester")
}

// RFC 8881, 8.4.3.
func TestASilentClientKeepsWhatNobodyWants(t *testing.T) {
	s := newSetting(t)
	p := s.silentHolder()
	q := s.client("other", 0)
	reading := q.on(p.file, shareOp("o", 1, 0), ok).stateID()
	q.on(p.file, lockOp(reading, "process", readLock, 1, 1), ok)

	p.on(p.file, writeOp(p.lock, 0, fileSync, "back"), ok) // in the same session
	q.on(p.file, lockOp(reading, "process", readLock, 0, 1), errDenied)
	q.on(p.file, shareOp("writer", 2, 0), errShareDenied)
}

func TestASilentClientLosesEverythingWhenAnotherWantsSomeOfIt(t *testing.T) {
	for name, want := range map[string]func(s *setting, f []byte){
		"a lock of a mount":          func(s *setting, _ []byte) { s.wantUnlocked("f") },
		"its name, for another user": func(s *setting, _ []byte) { s.client("silent", 5) },
		"a test of a lock":           func(s *setting, f []byte) { s.client("other", 0).on(f, testLockOp, ok) },
		"a lock at another gateway": func(s *setting, f []byte) {
			q := s.another().client("other", 0)
			q.on(f, lockOp(q.on(f, shareOp("o", 1, 0), ok).stateID(), "process", readLockWait, 0, 1), ok)
		},
		"an open that it denies":  func(s *setting, f []byte) { s.client("other", 0).on(f, shareOp("o", 2, 0), ok) },
		"an open that denies it":  func(s *setting, f []byte) { s.client("other", 0).on(f, shareOp("o", 1, 1), ok) },
		"a write without an open": func(s *setting, f []byte) { s.client("other", 0).on(f, writeOp(anonymous, 0, fileSync, "data"), ok) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetting(t)
			p := s.silentHolder()
			want(s, p.file)
			p.ask(p.sequence(0, p.seq[0]+1, true), putFH(p.file), writeOp(p.lock, 0, fileSync, "late")).want(opSequence, errBadSession)
			p.ask(createSession(p.clientID, p.sessions+1)).want(43, errStaleClientID)
			if got := read(t, s.mount, "f"); got != "data" || len(s.expiredLeases()) > 0 {
				t.Errorf("the file has %q, and the masters have the expired leases %v", got, s.expiredLeases())
			}
		})
	}
}

func TestASilentClientKeepsItsLocksThroughAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		p := s.silentHolder()
		next := move()
		p.follow(next)
		p.on(p.file, writeOp(p.lock, 0, fileSync, "back"), ok)
		next.client("other", 0).on(p.file, testLockOp, errDenied)
	})
}

func TestAGatewayLeavesALongSilentClientToTheMasters(t *testing.T) {
	s := newSetting(t)
	p := s.silentHolder()
	s.eventually("the gateway forgets it", func() bool {
		for range clientstate.Ticks {
			s.server.records.Tick()
		}
		return len(s.server.records.Records()) == 0
	})
	p.follow(s)
	p.on(p.file, writeOp(p.lock, 0, fileSync, "back"), ok)
}

func TestASilentClientWithoutOpenFilesIsForgotten(t *testing.T) {
	s := newSetting(t)
	s.client("idle", 0)
	if s.expire(); len(s.records()) > 0 {
		t.Errorf("the masters still have %+v", s.records())
	}
}
