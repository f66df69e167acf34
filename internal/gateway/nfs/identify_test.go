package nfs

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// numbers is an operation that is nothing but those.
func numbers(all ...uint32) op {
	return func(w *xdr.Writer) {
		for _, v := range all {
			w.Uint32(v)
		}
	}
}

// introduced connects a client that has an id, and no session.
func (s *setting) introduced(name string, uid uint32) *peer {
	s.t.Helper()
	p := s.dial(uid)
	p.clientID = p.ask(exchange(name, "boot", 0)).want(42, ok).Uint64()
	return p
}

// agree asks for the next session.
func (p *peer) agree(flags uint32, fore, back channel, want status) {
	p.t.Helper()
	r := p.ask(func(w *xdr.Writer) {
		w.Uint32(43)
		w.Uint64(p.clientID)
		numbers(p.sessions+1, flags)(w)
		fore.write(w)
		back.write(w)
		numbers(0, 0)(w)
	}).want(43, want)
	if want == ok {
		p.sessions, p.session, p.seq = p.sessions+1, r.Fixed(16), [4]uint32{}
	}
}

// RFC 8881, 18.36.3 and 2.10.6.4.
func TestASessionKeepsToWhatWasAgreed(t *testing.T) {
	p := newSetting(t).introduced("one", 0)
	narrow := channel{request: 400, answer: 400, cached: 10, operations: 8, slots: 4}
	tiny := narrow
	tiny.request = 10
	p.agree(8, narrow, narrow, errInval)
	p.agree(0, tiny, narrow, errTooSmall)
	p.agree(0, narrow, tiny, errTooSmall)
	p.agree(0, narrow, channel{}, ok)
	p.ask(p.sequence(0, 1, false), root, lookup(strings.Repeat("n", 400))).want(opSequence, errReqTooBig)
	p.ask(p.sequence(0, 1, false), root, root, root, root, root, root, root, root).want(opSequence, errTooManyOps)
	p.ask(p.sequence(1, 1, true)).want(opSequence, errRepTooBigCache)
	p.ask(p.sequence(1, 1, false), root).want(opSequence, ok) // its slot is as it was
	long := attributes(9, attrSupported, attrSize, 19)
	if st := p.ask(p.sequence(0, 1, false), root, long, long, long, long, long).status; st != errRepTooBig {
		t.Errorf("an answer that is too long has status %d", st)
	}
	destroy := func(w *xdr.Writer) { w.Uint32(44); w.Fixed(p.session) }
	if st := p.ask(p.sequence(0, 2, false), destroy, root).status; st != errNotOnlyOp {
		t.Errorf("a call that goes on after the end of its session has status %d", st)
	}
}

// RFC 8881, 18.35.4, case 3, and 18.36.4.
func TestANameWithoutStatePassesToAnotherUser(t *testing.T) {
	s := newSetting(t)
	first := s.client("one", 0)
	first.uid = 5
	first.do(exchange("one", "boot", 0)).want(42, errClidInUse) // not by its own session
	second := s.introduced("one", 5)
	first.ask(first.sequence(1, 1, false)).want(opSequence, errBadSession)
	first.agree(0, widest, widest, errStaleClientID)
	s.dial(6).ask(createSession(second.clientID, 1)).want(43, errClidInUse)
	second.agree(0, widest, widest, ok)
}

// RFC 8881, 18.51.
func TestANewClientSaysFirstThatItReclaimsNothing(t *testing.T) {
	p := newSetting(t).introduced("one", 0)
	p.agree(0, widest, widest, ok)
	dir := p.at()
	p.do(numbers(58, 1)).want(58, errNoFileHandle)
	p.on(dir, numbers(58, 1), ok) // of one file system only
	p.on(dir, openOp("f", "o", 3, createUnchecked), errGrace)
	p.do(reclaimComplete).want(58, ok)
	p.do(reclaimComplete).want(58, errCompleteAlready)
	p.open(dir, "f", "o")
}

// RFC 8881, 18.45.3 and 2.6.3.1.1.8.
func TestFlavorsAreToldOfAParentIfThereIsOne(t *testing.T) {
	p := newSetting(t).client("one", 0)
	p.do(root, numbers(52, 1)).want(24, ok).want(52, errNoEnt)
	r := p.do(putFH(p.at()), numbers(52, 1), getFH).want(22, ok).want(52, ok)
	if n, flavor := r.Uint32(), r.Uint32(); n != 1 || flavor != authSys {
		t.Errorf("%d flavors, the first %d", n, flavor)
	}
	r.want(10, errNoFileHandle)
}
