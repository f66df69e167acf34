package names

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A commit must follow the journalled changes of its file. If the journal holds only attribute
// changes of that file, both go to the leader as one wire.JournalCommit and take one log entry.
// In every other case, and after any refusal, the journal is sent first and the commit after it.

// rider is a commit that waits for the journal. The goroutine that sends the journal sets reply
// before it marks the changes as done.
type rider struct {
	in     ashlar.SessionID
	commit *wire.Commit
	reply  *wire.Entry // nil unless the leader has applied the commit
}

// commitWithJournal offers a commit to the journal and waits for the file's changes. It returns nil
// without an error if the commit still has to be sent.
func (t *Tree) commitWithJournal(ctx context.Context, in ashlar.SessionID, m *wire.Commit) (*wire.Entry, error) {
	l := &t.leases
	j, r := &l.journal, &rider{in: in, commit: m}
	l.mu.Lock()
	last := j.inodes[m.Inode].last
	offered := j.rider == nil && t.mayCarry(m.Inode)
	if offered {
		j.rider = r
	}
	l.mu.Unlock()
	if !offered {
		return nil, nil
	}
	err := t.settled(ctx, last)
	l.mu.Lock()
	defer l.mu.Unlock()
	if j.rider == r {
		j.rider = nil
	}
	if err != nil {
		return nil, err
	}
	return r.reply, nil
}

// mayCarry reports whether a commit of a file can be sent together with the journal as it is now.
// leases.mu must be held.
func (t *Tree) mayCarry(ino ashlar.Inode) bool {
	j := &t.leases.journal
	if len(j.waiting) == 0 || j.replaying() {
		return false
	}
	return carries(&wire.Commit{Inode: ino}, j.waiting)
}

func carries(m *wire.Commit, part []*entry) bool {
	return !slices.ContainsFunc(part, func(e *entry) bool { return !m.Carries(&e.Journaled) })
}

// takeRider returns the waiting commit if it can go with a batch, and nil otherwise.
func (t *Tree) takeRider(in ashlar.SessionID, part []*entry) *rider {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	j := &t.leases.journal
	r := j.rider
	if r == nil || r.in != in || j.inodes[r.commit.Inode].last != part[len(part)-1].number || !carries(r.commit, part) {
		return nil
	}
	j.rider = nil
	return r
}

// sendWithCommit sends a batch together with the waiting commit, and reports whether the leader has
// applied the batch. If it has not and there is no error, the batch must be sent on its own.
func (t *Tree) sendWithCommit(in ashlar.SessionID, part []*entry) (applied bool, err error) {
	r := t.takeRider(in, part)
	if r == nil {
		return false, nil
	}
	e := new(wire.Entry)
	err = t.leader.DoIn(t.work.Base, in, ashlar.Cred{Checked: true}, &wire.JournalCommit{Journal: journalOf(part), Commit: *r.commit}, e)
	switch {
	case err == nil:
		r.reply = e
		return true, nil
	case errors.Is(err, ashlar.NoSession), errors.Is(err, ashlar.OutcomeUnknown):
		return false, err
	}
	return false, nil
}
