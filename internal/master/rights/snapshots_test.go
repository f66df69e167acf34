package rights

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAKeyManagesOnlyTheTemporarySnapshotsOfItsSession(t *testing.T) {
	w := newWorld(t)
	take := func(m wire.CreateSnapshot, owner ashlar.SessionID) *wire.DeleteSnapshot {
		need := &snapshot.NeedSnapshot{CreateSnapshot: m, Session: owner}
		err := snapshot.Prepare(w, 1, need)
		s, berr := snapshot.Begin(w, 1, need)
		if err := errors.Join(err, berr); err != nil {
			t.Fatal(err)
		}
		return &wire.DeleteSnapshot{Volume: m.Volume, ID: s.ID}
	}
	temporary, named := wire.CreateSnapshot{Volume: w.ours.ID, Temporary: true}, wire.CreateSnapshot{Volume: w.ours.ID, Name: "monday"}
	for _, c := range []struct {
		m       wire.Message
		allowed bool
	}{
		{&temporary, true},
		{&named, false},
		{&wire.CreateSnapshot{Volume: w.theirs.ID, Temporary: true}, false},
		{&wire.ListSnapshots{Volume: w.theirs.ID}, false},
		{take(temporary, w.session), true},
		{take(temporary, w.session+1), false},
		{take(named, w.session), false},
	} {
		err := Check(w, w.key(wire.Rights{}), &wire.Operation{Session: w.session, Body: c.m})
		if c.allowed && err != nil || !c.allowed && !errors.Is(err, ashlar.Permission) {
			t.Errorf("%T%+v: %v", c.m, c.m, err)
		}
	}
}
