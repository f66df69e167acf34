package metacache

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The leases under which a change was made end with their session. Changes that are still in the
// journal then are replayed under the next session, each with the state that it was based on. The
// leader stops at the first change whose preconditions fail. All later changes of the expired session
// are dropped too, because any of them may rely on the refused one (I-7).
//
// Until the replay is over no change is buffered, and operations wait for it.

// replay is the progress of the change buffer after an expired session. leases.mu guards it.
type replay struct {
	upTo uint64 // changes up to this number were made under a session that is lost
	// Changes from dropFrom to dropTo, both included, were dropped by the last failed replay.
	dropFrom, dropTo uint64
}

// dropped reports whether the last failed replay dropped a change.
func (r *replay) dropped(number uint64) bool {
	return number != 0 && r.dropFrom <= number && number <= r.dropTo
}

// replaying reports whether changes of an expired session still wait.
func (j *changeBuffer) replaying() bool { return j.done < j.replay.upTo }

// errChangeLost is the cause of every error that reports a dropped change.
var errChangeLost = errors.New("a buffered metadata change, such as a create or rename, was lost because it could not be applied on the masters; the client's log has the cause")

// expect records the state on which the change just evaluated is based. It must be called before
// the result is taken in. leases.mu must be held.
func (r *records) expect(e *bufferedChange) {
	x := &e.expected
	x.Names, x.Inodes = e.expectedNames[:0], e.expectedInodes[:0]
	for _, p := range r.looked {
		x.Names = append(x.Names, wire.ExpectedName{Parent: p.dir, Name: p.name, Inode: r.leases.m[p.dir].names[p.name].ino})
	}
	for k := range r.inodes {
		was := r.inodes[k].x
		if was == nil {
			continue
		}
		a := &was.attr
		parent := slices.ContainsFunc(r.looked, func(p place) bool { return p.dir == a.Inode })
		x.Inodes = append(x.Inodes, wire.ExpectedInode{
			Inode: a.Inode, Version: a.Version, Ctime: a.Ctime, UID: a.UID, GID: a.GID, Mode: a.Mode, Flags: a.Flags, Parent: parent,
		})
		if parent && was.entry.dir != 0 {
			x.Names = append(x.Names, wire.ExpectedName{Parent: was.entry.dir, Name: was.entry.name, Inode: a.Inode})
		}
	}
}

// sendReplay sends changes of an expired session.
// unsure says that an earlier attempt may have applied them.
func (t *Tree) sendReplay(part []*bufferedChange, state replay, unsure bool) (*wire.JournalReply, error) {
	if state.dropped(part[0].number) {
		return nil, ashlar.Stale
	}
	if unsure && t.wasApplied(part[len(part)-1]) {
		return &wire.JournalReply{Results: make([]wire.JournalResult, len(part))}, nil
	}
	m := &wire.Replay{Journal: journalOf(part), Expect: make([]wire.Expected, len(part))}
	for k, e := range part {
		// A change that was applied, and undone by another client, must not be applied again.
		for n := range e.expected.Inodes {
			i := &e.expected.Inodes[n]
			i.Parent = i.Parent && !unsure
		}
		m.Expect[k] = e.expected
	}
	r := new(wire.JournalReply)
	return r, t.leader.Do(t.work.Base, ashlar.Cred{Checked: true}, m, r)
}

// wasApplied reports whether an inode still has the ctime that a change gave it. The masters keep
// the result of an operation only for about a minute after its session had expired.
func (t *Tree) wasApplied(e *bufferedChange) bool {
	return slices.ContainsFunc(e.inodes, func(ino ashlar.Inode) bool {
		var now wire.Entry
		return t.leader.Do(t.work.Base, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: ino}, &now) == nil && now.Attr.Ctime == e.At
	})
}

// refused records that a change was not applied, for the next fsync. leases.mu must be held.
func (j *changeBuffer) refused(t *Tree, e *bufferedChange, what ashlar.Kind) {
	j.err = ashlar.E("change", what, "", errChangeLost)
	for _, ino := range e.inodes {
		j.lost[ino] = j.err
	}
	why := what.String()
	if r := &j.replay; e.number <= r.upTo {
		if !r.dropped(e.number) {
			r.dropFrom, r.dropTo = e.number, r.upTo
		}
		switch {
		case e.number > r.dropFrom:
			why = "an earlier change of the expired session was discarded"
		case what == ashlar.Stale:
			why = "the session expired, and another client has modified the same files or directories"
		}
	}
	t.o.Logger.Error("metadata change lost: cannot apply a buffered change on the masters", "change", spool.Describe(e.Body), "inode", e.Inode, "why", why)
}
