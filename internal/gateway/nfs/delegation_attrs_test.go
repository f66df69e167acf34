package nfs

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delegationHolder returns a peer that uses the session of a client with a back channel, and has a
// delegation of the file "f" that includes the access time.
func (s *setting) delegationHolder() (p *peer, f []byte, id stateID) {
	s.t.Helper()
	s.write("f", "old")
	c := s.calledClient("reader")
	c.IgnoreRecalls()
	c.read(c.create("other")) // its delegation proves that the back channel works
	p = s.dial(0)
	s.server.eachCaller(func(x *caller) {
		if session := x.callbackSession(); session != nil {
			var w xdr.Writer
			session.id.write(&w)
			p.session = w.Bytes()
			p.seq[0] = session.slots[0].seq
		}
	})
	f = p.at("f")
	r := p.on(f, openFH(claimFH, uint32(wire.ShareRead)|wantTimestamps), ok)
	r.stateID()
	r.passChange()
	r.Uint32()
	readBitmap(&r.Reader)
	if kind := r.Uint32(); kind != delegateReadAttrs {
		s.t.Fatalf("the delegation has type %d", kind)
	}
	return p, f, r.stateID()
}

func TestTheHolderOfADelegationReportsItsAccessTime(t *testing.T) {
	t.Parallel()
	p, f, id := newSetting(t).delegationHolder()
	change, accessed := p.attrs(f, attrChange), p.attrs(f, attrAccessed)
	now := xdrOf(uint64(time.Now().Unix()+1), 0)
	p.try("without the delegation", errBadStateID, f, opOf(opSetAttr, anonymous, bitsOf(attrDelegatedAccess), now))
	p.try("the modification time", errInval, f, opOf(opSetAttr, id, bitsOf(attrDelegatedModify), now))
	p.try("as Linux returns it", ok, f, opOf(opSetAttr, id, bitsOf(attrDelegatedAccess), now), attributes(opGetAttr, attrChange), opOf(opDelegReturn, id))
	if string(p.attrs(f, attrChange)) != string(change) || string(p.attrs(f, attrAccessed)) <= string(accessed) {
		t.Error("the access time has not advanced, or the change attribute has")
	}
	p.try("the return of an unknown delegation", errAccess, f, attributes(opGetAttr, attrChange), opOf(opDelegReturn, id))
}

func TestTimestampsAreOfferedOnlyWithDelegations(t *testing.T) {
	t.Parallel()
	for _, disabled := range []bool{false, true} {
		p := newSetting(t).another(func(s *setting) { s.server.delegating.disabled = disabled }).client("one", 0)
		r := xdr.NewReader(p.attrs(p.at(), attrOpenArguments))
		readBitmap(&r)
		readBitmap(&r)
		if wants, _ := readBitmap(&r); wants.has(wantTimestampsBit) == disabled {
			t.Errorf("delegations disabled: %v, but OPEN accepts %x", disabled, wants)
		}
	}
}

func TestAClientGetsNoNewChangeAttributeBeforeItFreesARevokedDelegation(t *testing.T) {
	t.Parallel()
	s := newSetting(t).another(func(s *setting) { s.server.delegating.lease = 2 * time.Second })
	p, f, id := s.delegationHolder()
	if err := s.overwrite(); err != nil {
		t.Fatal(err)
	}
	change := attributes(opGetAttr, attrChange)
	p.try("GETATTR", errDelay, f, change)
	p.try("GETATTR before DELEGRETURN", errAccess, f, change, opOf(opDelegReturn, id))
	p.try("DELEGRETURN", errDelegRevoked, f, opOf(opDelegReturn, id))
	p.try("GETATTR after FREE_STATEID", ok, f, opOf(45, id), change)
}
