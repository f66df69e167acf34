// Package leasing evaluates clients' operations under leases: what others have to
// give back before one can be done, and which leases come with its answer.
//
//	Evaluate --*Recall--> recall, wait, and Evaluate again
//	    |
//	    +--reply--> Grant, before anything else is evaluated
//
// Who waits, and for how long, is its caller's.
package leasing

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Tables is what the leader knows of what clients have in use.
type Tables struct {
	Leases *lease.Table
	Opens  meta.OpenTable // of the files that were registered as open

	pauses    pauses // for snapshots
	deletions pauses // for the reservations of volumes
}

// Tx is what an operation is evaluated on.
type Tx interface {
	meta.Tx
	// Touched returns the inodes that the operation has written.
	Touched() []ashlar.Inode
	// Rollback takes its writes back.
	Rollback()
}

// Recall is the error of an operation that waits for other sessions' leases. Nothing
// of it was written.
type Recall struct {
	Inodes []ashlar.Inode
	Keep   wire.LeaseMode // what they may keep
	// Moving is where directories among them will be.
	Moving []wire.Moving
	// Locks is locks that they grant, if those are waited for and no leases.
	Locks []lease.Locks
	// Own says that the leases of the operation's own session are recalled too.
	Own bool
	// Delegated is the files whose NFS delegations are waited for, instead of any lease.
	Delegated []ashlar.Inode
	// Optional says that the operation is refused if the recall takes long.
	Optional bool
	// Paused, unless nil, is waited for instead of any lease. It is closed when a Pause or a reservation ends.
	Paused <-chan struct{}
	// OnWait, unless nil, is called when the wait for the leases begins. Its result is called when the wait ends.
	OnWait func() (done func())
}

func (*Recall) Error() string {
	return "the operation must wait until other clients have returned their cache leases"
}

// AsRecall returns the Recall in an error's chain, nil if there is none.
func AsRecall(err error) *Recall {
	r, _ := errors.AsType[*Recall](err)
	return r
}

// openFiles is what evaluation is told of open files: those that were
// registered, and those of which a lease lets somebody open them without.
type openFiles struct {
	*Tables
	by ashlar.SessionID
	// closed is files that by surely has not open.
	closed map[ashlar.Inode]bool
	// leased says that by has leases on all that is asked about, of what it has just
	// made too, and so may have open what is not closed.
	leased bool
}

// OpenFiles tells what anybody may have open.
func (t *Tables) OpenFiles() meta.OpenTable { return &openFiles{Tables: t} }

func (o *openFiles) IsOpen(ino ashlar.Inode) bool {
	if o.Opens.IsOpen(ino) {
		return true
	}
	if o.leased && !o.closed[ino] {
		return true
	}
	if o.closed[ino] {
		return o.Leases.HeldElsewhere(ino, o.by)
	}
	return o.Leases.Holds(ino)
}

func (o *openFiles) OpenElsewhere(ino ashlar.Inode, by ashlar.SessionID) bool {
	return o.Opens.OpenElsewhere(ino, by) || o.Leases.HeldElsewhere(ino, by)
}

// Evaluate evaluates a client's operation, unless others' leases stand against it:
// what it changes may be in nobody's cache, and what it shows in nobody's buffers.
func (t *Tables) Evaluate(tx Tx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	if inos, keep := AsksOf(o.Body); t.Leases.Blocked(o.Session, inos, wire.LeaseShared) {
		return nil, "", &Recall{Inodes: inos, Keep: keep} // whoever has them may have changed them
	}
	if err := t.checkIntent(tx, env, o.Body); err != nil {
		return nil, "", err
	}
	if m, ok := o.Body.(*wire.Clone); ok && m.Replace {
		// A lease may stand for an open file; given back, it says whether it did.
		if old := named(tx, m.Parent, m.Name); t.Leases.Blocked(o.Session, old, wire.LeaseNone) {
			return nil, "", &Recall{Inodes: old, Keep: wire.LeaseNone}
		}
	}
	env.Opens = &openFiles{Tables: t, by: o.Session, closed: closedBy(o.Body), leased: wire.JournalOf(o.Body) != nil}
	mode := wire.LeaseShared
	if a, ok := o.Body.(*wire.AcquireLease); ok {
		mode = a.Mode
		read := *o
		read.Body = &wire.GetAttr{Inode: a.Inode}
		o = &read
	}
	reply, note, err := t.evaluate(tx, env, o)
	if AsRecall(err) != nil {
		return nil, "", err
	}
	if _, ok := o.Body.(*wire.JournalCommit); ok && err != nil {
		tx.Rollback() // the changes before the refused one
	}
	if e, ok := reply.(*wire.Entry); ok && mode == wire.LeaseExclusive {
		if err = namespace.CheckContent("acquire lease", &e.Attr); err == nil {
			err = t.prepareWrite(tx, e.Attr.Inode)
		}
	}
	if n := meta.AsNeedLayerChange(err); n != nil {
		if err := t.BeforeLayerChange(tx, o, n); err != nil {
			return nil, "", err
		}
	}
	if n, ok := errors.AsType[*namespace.NeedFreezes](err); ok {
		if err := t.BeforeFreezes(o, n.List); err != nil {
			return nil, "", err
		}
	}
	if (wire.ChangesSnapshots(o.Body) || wire.RestoresObjects(o.Body)) && err == nil { // the reply does not describe the changed inodes
		if err := t.BeforeBackgroundChange(tx); err != nil {
			tx.Rollback()
			return nil, "", err
		}
	}
	if err != nil {
		// The refusal may rest on entries or attributes that another client has changed in its journal.
		if inos := targets(tx, o.Body); t.Leases.Blocked(o.Session, inos, wire.LeaseShared) {
			tx.Rollback() // otherwise the refusal is kept as the result of the operation
			return nil, "", &Recall{Inodes: inos, Keep: wire.LeaseShared}
		}
		return nil, "", err
	}
	// A client that uses a sequence twice is given the answer to another question.
	r, _ := reply.(*wire.DelegatedLocks)
	if m, ok := o.Body.(*wire.DelegateLocks); ok && r != nil && r.Granted {
		t.Leases.Delegated(lease.Locks{Inode: m.Inode, Session: o.Session})
	}
	if ino := barred(o.Body, reply); ino != 0 {
		if err := t.Undelegated(tx, ino); err != nil {
			tx.Rollback()
			return nil, "", err
		}
	}
	if _, ok := o.Body.(*wire.Accessed); ok { // nobody waits for access times
		return reply, note, nil
	}
	if m, ok := o.Body.(*wire.Readdir); ok && m.Idle {
		t.leaveOut(o.Session, reply.(*wire.ReaddirReply))
		return reply, note, nil
	}
	keep := wire.LeaseNone
	inos := tx.Touched()
	if err := CheckChange(tx, o.Body, inos...); err != nil {
		tx.Rollback()
		return nil, "", err
	}
	if len(inos) == 0 {
		if inos, keep = Shown(reply), wire.LeaseShared; len(inos) == 0 {
			return reply, note, nil
		}
		if mode == wire.LeaseExclusive {
			keep = wire.LeaseNone
		}
	}
	if t.Leases.Blocked(o.Session, inos, keep) {
		moving := moves(tx, o.Body)
		tx.Rollback()
		return nil, "", &Recall{Inodes: inos, Keep: keep, Moving: moving}
	}
	return reply, note, nil
}

// Undelegated returns a *Recall if a session grants the locks of a file by itself, or with 0 of
// any.
func (t *Tables) Undelegated(tx meta.Tx, ino ashlar.Inode) error {
	r := &Recall{}
	meta.DelegatedLocks(tx, ino, func(ino ashlar.Inode, by ashlar.SessionID) {
		if l := (lease.Locks{Inode: ino, Session: by}); t.Leases.MayReturn(l) {
			r.Locks = append(r.Locks, l)
		}
	})
	if r.Locks == nil {
		return nil
	}
	return r
}

// Recall asks for what an operation waits for.
func (t *Tables) Recall(s ashlar.SessionID, r *Recall) *lease.Wait {
	if r.Locks != nil {
		return t.Leases.RecallLocks(r.Locks)
	}
	if r.Own {
		s = 0
	}
	return t.Leases.Recall(s, r.Inodes, r.Keep)
}

// barred returns the file of which a lock was not granted, 0 for none.
func barred(body, reply wire.Message) ashlar.Inode {
	switch m := body.(type) {
	case *wire.SetLock:
		if r, ok := reply.(*wire.LockReply); ok && !r.Granted {
			return m.Lock.Inode
		}
	case *wire.WaitLock:
		if reply == nil || m.Cancel && !reply.(*wire.LockReply).Granted {
			return m.Lock.Inode
		}
	case *wire.WatchLock:
		if reply == nil {
			return m.Lock.Inode
		}
	case *wire.TestLock:
		if reply.(*wire.TestLockReply).Found {
			return m.Lock.Inode
		}
	}
	return 0
}

// moves returns where the directories are that a rename has just moved.
func moves(tx meta.Tx, body wire.Message) (out []wire.Moving) {
	m, ok := body.(*wire.Rename)
	if !ok {
		return nil
	}
	for _, to := range []wire.Moving{{Parent: m.NewParent, Name: m.NewName}, {Parent: m.OldParent, Name: m.OldName}} {
		var d namespace.Dentry // under the old name is something if the two changed places
		if ok, err := key.Load(tx, key.Dentry(to.Parent, to.Name), &d); ok && err == nil && d.Type == ashlar.TypeDir {
			to.Inode = d.Inode
			out = append(out, to)
		}
	}
	return out
}

// named returns the inode that a name leads to, if there is one.
func named(tx meta.Tx, parent ashlar.Inode, name string) []ashlar.Inode {
	var d namespace.Dentry
	if ok, err := key.Load(tx, key.Dentry(parent, name), &d); !ok || err != nil {
		return nil
	}
	return []ashlar.Inode{d.Inode}
}

// targets returns the inodes that an operation would remove, replace or move.
func targets(tx meta.Tx, body wire.Message) []ashlar.Inode {
	switch m := body.(type) {
	case *wire.Remove:
		return named(tx, m.Parent, m.Name)
	case *wire.Rename:
		return append(named(tx, m.OldParent, m.OldName), named(tx, m.NewParent, m.NewName)...)
	}
	return nil
}

// AsksOf returns the inodes by name that decide what an operation is answered:
// under an exclusive lease their names and attributes are changed before the
// leader knows. keep is what is to be kept of such a lease if it is recalled.
func AsksOf(body wire.Message) (inos []ashlar.Inode, keep wire.LeaseMode) {
	switch m := body.(type) {
	case *wire.Lookup:
		return []ashlar.Inode{m.Parent}, wire.LeaseShared
	case *wire.Readdir:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.GetAttr:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.Access:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.GetXattr:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.ListXattr:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.GetXattrs:
		return m.Inodes, wire.LeaseShared
	case *wire.Open:
		return []ashlar.Inode{m.Inode}, wire.LeaseShared
	case *wire.Make:
		return []ashlar.Inode{m.Parent}, wire.LeaseNone
	case *wire.Link:
		return []ashlar.Inode{m.Parent, m.Inode}, wire.LeaseNone
	case *wire.Remove:
		return []ashlar.Inode{m.Parent}, wire.LeaseNone
	case *wire.Rename:
		return []ashlar.Inode{m.OldParent, m.NewParent}, wire.LeaseNone
	case *wire.CloneTemporary:
		return []ashlar.Inode{m.Source}, wire.LeaseNone
	case *wire.CloneInto:
		return []ashlar.Inode{m.Source, m.Target}, wire.LeaseNone
	case *wire.Clone:
		return []ashlar.Inode{m.Parent, m.Source}, wire.LeaseNone
	case *wire.SetAttr:
		return []ashlar.Inode{m.Inode}, wire.LeaseNone
	case *wire.SetXattr:
		return []ashlar.Inode{m.Inode}, wire.LeaseNone
	case *wire.RemoveXattr:
		return []ashlar.Inode{m.Inode}, wire.LeaseNone
	}
	return nil, wire.LeaseNone
}

// closedBy returns the files that whoever asks for a change has not open.
func closedBy(body wire.Message) map[ashlar.Inode]bool {
	if m, ok := body.(*wire.Remove); ok && m.Closed != 0 {
		return map[ashlar.Inode]bool{m.Closed: true}
	}
	m := wire.JournalOf(body)
	if m == nil {
		return nil
	}
	closed := map[ashlar.Inode]bool{}
	for k := range m.List {
		if ino := m.List[k].Closed; ino != 0 {
			closed[ino] = true
		}
	}
	return closed
}

// Shown returns the inodes whose attributes are in a reply. A client with an exclusive lease
// may have buffered changes to them, whatever their type.
func Shown(reply wire.Message) (inos []ashlar.Inode) {
	switch r := reply.(type) {
	case *wire.Entry:
		if r.Attr.Inode != 0 {
			inos = append(inos, r.Attr.Inode)
		}
	case *wire.ReaddirReply:
		if !r.Plus {
			return nil
		}
		for i := range r.Entries {
			inos = append(inos, r.Entries[i].Inode)
		}
	}
	return inos
}

// leaveOut takes out of a listing what others may have changed.
func (t *Tables) leaveOut(s ashlar.SessionID, r *wire.ReaddirReply) {
	for k := range r.Entries {
		if e := &r.Entries[k]; t.Leases.Blocked(s, []ashlar.Inode{e.Inode}, wire.LeaseShared) {
			e.Attr, e.Object = ashlar.Attr{}, wire.Object{}
		}
	}
}
