package metacache

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A commit must follow the buffered changes of its file. If the change buffer holds only attribute
// changes of that file, both go to the leader as one wire.JournalCommit and take one log entry.
// In every other case, and after any refusal, the change buffer is sent first and the commit after it.

// piggyback is a commit that waits for the change buffer. The goroutine that sends the change buffer sets reply
// before it marks the changes as done.
type piggyback struct {
	in     ashlar.SessionID
	commit *wire.Commit
	reply  *wire.Entry // nil unless the leader has applied the commit
}

// commitWithChanges offers a commit to the change buffer and waits for the file's changes. It returns nil
// without an error if the commit still has to be sent.
func (t *Tree) commitWithChanges(ctx context.Context, in ashlar.SessionID, m *wire.Commit) (*wire.Entry, error) {
	l := &t.leases
	j, r := &l.buffered, &piggyback{in: in, commit: m}
	l.mu.Lock()
	last := j.inodes[m.Inode].last
	offered := j.piggyback == nil && t.mayPiggyback(m.Inode)
	if offered {
		j.piggyback = r
	}
	l.mu.Unlock()
	if !offered {
		return nil, nil
	}
	err := t.awaitChanges(ctx, last)
	l.mu.Lock()
	defer l.mu.Unlock()
	if j.piggyback == r {
		j.piggyback = nil
	}
	if err != nil {
		return nil, err
	}
	return r.reply, nil
}

// mayPiggyback reports whether a commit of a file can be sent together with the change buffer as it is now.
// leases.mu must be held.
func (t *Tree) mayPiggyback(ino ashlar.Inode) bool {
	j := &t.leases.buffered
	if len(j.waiting) == 0 || j.replaying() {
		return false
	}
	return canPiggyback(&wire.Commit{Inode: ino}, j.waiting)
}

func canPiggyback(m *wire.Commit, part []*bufferedChange) bool {
	return !slices.ContainsFunc(part, func(e *bufferedChange) bool { return !m.Carries(&e.Journaled) })
}

// takePiggyback returns the waiting commit if it can go with a batch, and nil otherwise.
func (t *Tree) takePiggyback(in ashlar.SessionID, part []*bufferedChange) *piggyback {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	j := &t.leases.buffered
	r := j.piggyback
	if r == nil || r.in != in || j.inodes[r.commit.Inode].last != part[len(part)-1].number || !canPiggyback(r.commit, part) {
		return nil
	}
	j.piggyback = nil
	return r
}

// sendWithCommit sends a batch together with the waiting commit, and reports whether the leader has
// applied the batch. If it has not and there is no error, the batch must be sent on its own.
func (t *Tree) sendWithCommit(in ashlar.SessionID, part []*bufferedChange) (applied bool, err error) {
	r := t.takePiggyback(in, part)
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
