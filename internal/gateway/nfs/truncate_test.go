package nfs

import (
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

func setSizeAndMode(id stateID) op {
	return func(w *xdr.Writer) {
		w.Uint32(opSetAttr)
		id.put(w)
		bitsOf(attrSize, attrMode).write(w)
		w.Uint32(12)
		w.Uint64(2)
		w.Uint32(0o600)
	}
}

// The client resends a truncation while the chunkservers are still making it. I-3
func TestAPendingTruncationIsNotRepeatedAfterAMove(t *testing.T) {
	eachMove(t, func(t *testing.T, s *setting, move func() *setting) {
		s.write("f", "first")
		p := s.client("one", 0)
		f := p.at("f")
		truncate := setSizeAndMode(anonymous)
		finish := s.here.c.DelayNextCut()
		p.send(p.sequence(1, 1, true), putFH(f), truncate)
		p.wantHangUp()
		p.c = s.dial(0).c
		p.ask(p.sequence(0, p.seq[0]+1, true)).want(opSequence, errBadSession) // the gateway serves the client again

		next := move()
		var polls atomic.Int32
		written := make(chan struct{})
		next.here.SetFault(func(op string) error {
			if op == "GetAttr" && polls.Add(1) == 5 { // more than any call needs that does not wait
				defer close(written)
				if err := finish(); err != nil {
					t.Error(err)
				}
				s.write("f", "second")
			}
			return nil
		})
		p.c = next.dial(0).c
		p.in(1, putFH(f), truncate).want(22, ok).want(opSetAttr, ok)
		if polls.Load() < 5 {
			t.Fatal("the truncation was acknowledged while it was pending")
		}
		<-written // the fifth poll may belong to another goroutine than the call
		a, err := s.mount.GetAttr(t.Context(), superuser, s.here.c.Inode("f"))
		if got := read(t, s.mount, "f"); err != nil || got != "second" || a.Mode != 0o600 {
			t.Errorf("the file has %q and mode %o: %v", got, a.Mode, err)
		}
	})
}

// After NFS4ERR_DELAY the client would send a new call, and truncate the file again. I-3
func TestACallThatHasTruncatedIsNotDelayed(t *testing.T) {
	s := newSetting(t)
	s.write("f", "first")
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	var changes atomic.Int32
	s.here.SetFault(func(op string) error {
		if op == "SetAttr" && changes.Add(1) > 1 {
			return ashlar.Overloaded
		}
		return nil
	})
	p.send(p.sequence(1, 1, true), putFH(f), setSizeAndMode(id))
	if p.wantHangUp(); read(t, s.mount, "f") != "fi" {
		t.Error("the file was not truncated")
	}
}
