package names

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The first release takes no links in a journal, and no extended attributes. A leader is asked
// before any are changed here. If another one leads by the time that they are sent, which does
// not take them, what waits is made by operations of its own.

// taken is which kinds of changes the leader takes in a journal. leases.mu guards it.
type taken struct {
	kinds uint64
	asked clock.Time // 0 for never
}

// takenAgain is how long a leader is not asked again that does not take all.
const takenAgain = time.Minute

// taken tells whether the leader takes a change in a journal; missing asks it. leases.mu must be
// held.
func (t *Tree) taken(change wire.Message) (ok bool, missing func()) {
	kind, takes := wire.JournalKindOf(change), &t.leases.journal.takes
	if ok = takes.kinds&kind == kind; ok || takes.asked != 0 && t.o.Clock.Now().Sub(takes.asked) < takenAgain {
		return ok, nil
	}
	return false, func() {
		ctx, cancel := t.work.Context()
		defer cancel()
		var r wire.JournalKinds
		_ = t.leader.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetJournalKinds{}, &r) // the first release does not know the question
		t.leases.mu.Lock()
		defer t.leases.mu.Unlock()
		*takes = taken{r.Kinds, t.o.Clock.Now()}
	}
}

// goApart tells whether some changes have to be sent as operations of their own: the leader
// has answered a journal of them with err, or others before.
func (t *Tree) goApart(part []*entry, err error) bool {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	j := &t.leases.journal
	later := func(e *entry) bool { return wire.JournalKindOf(e.Body) != 0 }
	if errors.Is(err, ashlar.Corrupt) && slices.ContainsFunc(part, later) {
		j.takes, j.apart = taken{asked: t.o.Clock.Now()}, j.made
	}
	return part[0].number <= j.apart
}

// sendApart is send with an operation for each change. Only what is made needs its number,
// and is a journal of its own. Changes that are left when the session is lost are refused.
func (t *Tree) sendApart(in ashlar.SessionID, part []*entry) *wire.JournalReply {
	all := &wire.JournalReply{Results: make([]wire.JournalResult, len(part))}
	for k, e := range part {
		e.apart = true
		var err error
		if _, ok := e.Body.(*wire.Make); ok {
			r := new(wire.JournalReply)
			if err = t.leader.DoIn(t.work.Base, in, ashlar.Cred{Checked: true}, &wire.Journal{List: []wire.Journaled{e.Journaled}}, r); err == nil {
				all.Results[k] = r.Results[0]
			}
		} else {
			err = t.leader.DoIn(t.work.Base, in, ashlar.Cred{UID: e.UID, GID: e.GID, Checked: true}, e.Body, nil)
		}
		if err != nil {
			all.Results[k].What = cmp.Or(ashlar.KindOf(err), ashlar.IO)
		}
	}
	return all
}
