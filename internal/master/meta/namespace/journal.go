package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// journal evaluates wire.Journal. A refused change does not stop the next one.
func (o *Op) journal(m *wire.Journal) (wire.Message, error) {
	return o.applyChanges(m, func(k int) (*wire.Entry, error) { return o.journaled(&m.List[k]) })
}

// journalCommit evaluates wire.JournalCommit. After an error, the caller must roll the transaction back.
func (o *Op) journalCommit(m *wire.JournalCommit) (wire.Message, error) {
	o.Name = "commit"
	if err := o.applyCarried(m); err != nil {
		return nil, err
	}
	return o.commit(&m.Commit)
}

// applyCarried applies the journal of a wire.JournalCommit, and stops at the first refusal.
func (o *Op) applyCarried(m *wire.JournalCommit) error {
	leaderEnv, callerCred := o.Env, o.Cred
	defer func() { o.Env, o.Cred, o.IgnoreQuotas, o.predicted = leaderEnv, callerCred, false, false }()
	env, cred := *o.Env, ashlar.Cred{Checked: true}
	o.Env, o.Cred, o.IgnoreQuotas, o.predicted = &env, &cred, true, true
	for k := range m.Journal.List {
		j := &m.Journal.List[k]
		if !m.Commit.Carries(j) {
			return o.Reject(ashlar.Invalid, "the request to record a file's new size also changes a name or another file (a bug or version mismatch in the sender)")
		}
		env.Now, cred.UID, cred.GID = j.At, j.UID, j.GID
		if _, err := o.journaled(j); err != nil {
			return err
		}
		if len(o.line.buf) > 0 {
			o.line.buf = append(o.line.buf, '\n')
		}
	}
	return nil
}

// applyChanges calls apply for each change in turn, with the time and the user of that change. A
// refusal is the result of its change. Only a damaged record fails the whole operation, and the
// caller then rolls the transaction back.
func (o *Op) applyChanges(m *wire.Journal, apply func(k int) (*wire.Entry, error)) (wire.Message, error) {
	r := &wire.JournalReply{Results: make([]wire.JournalResult, len(m.List))}
	env, cred := *o.Env, ashlar.Cred{Checked: true}
	o.Env, o.Cred, o.IgnoreQuotas, o.predicted = &env, &cred, true, true
	var dir ashlar.Inode // that the last file was made in
	var before savepoint
	for k := range m.List {
		j, res := &m.List[k], &r.Results[k]
		env.Now, cred.UID, cred.GID = j.At, j.UID, j.GID
		if len(o.line.buf) > 0 {
			o.line.buf = append(o.line.buf, '\n')
		}
		before.take(o)
		e, err := apply(k)
		switch kind := ashlar.KindOf(err); {
		case err == nil:
		case kind == ashlar.Corrupt || kind == ashlar.IO || kind == ashlar.Other:
			return nil, err
		default:
			before.restore(o)
			res.What = kind
			continue
		}
		if j.Closed != 0 {
			_, there := o.Tx.Get(key.Inode(j.Closed))
			res.Gone = !there || IsTrashed(o.Tx, j.Closed)
		}
		mk, ok := j.Body.(*wire.Make)
		if !ok {
			continue
		}
		res.Limited = o.limited(e.Attr.Project)
		if mk.Type != ashlar.TypeFile {
			continue
		}
		if res.Object = e.Object; mk.Parent != dir {
			dir = mk.Parent
			res.Hint = FullPath(o.Tx, dir)
		}
	}
	return r, nil
}

// journaled evaluates one change of a journal. It checks the few preconditions that a Journal has.
func (o *Op) journaled(j *wire.Journaled) (e *wire.Entry, err error) {
	var reply wire.Message
	switch m := j.Body.(type) {
	case *wire.Make:
		_, there := o.Tx.Get(key.Inode(j.Inode))
		if there || m.Open || m.Unnamed || !m.Exclusive {
			return nil, o.Reject(ashlar.Invalid, "a batched file creation must be exclusive, must use a new inode, and must not open the file or leave it unnamed (a"+
				" bug or version mismatch in the sender)")
		}
		if err := o.mayNumber(j.Inode); err != nil {
			return nil, err
		}
		o.given = j.Inode
		reply, err = o.make(m)
		o.given = 0
	case *wire.Remove:
		if leads, err := o.leads(m.Parent, m.Name, j.Inode); err != nil || !leads {
			return nil, err // it is gone already
		}
		reply, err = o.remove(m)
	case *wire.Rename:
		if leads, err := o.leads(m.OldParent, m.OldName, j.Inode); err != nil {
			return nil, err
		} else if !leads {
			return nil, o.Fail(ashlar.Stale, m.OldName)
		}
		reply, err = o.rename(m)
	case *wire.Link:
		if m.Inode != j.Inode {
			return nil, o.Reject(ashlar.Invalid, "a batched metadata change refers to a different inode than its batch entry (a bug or version mismatch in the sender)")
		}
		reply, err = o.link(m)
	case *wire.SetAttr:
		if m.Valid&wire.SetSize != 0 || m.Inode != j.Inode {
			return nil, o.Reject(ashlar.Invalid, "a batched metadata change must not set the file size or refer to a different inode (a bug or version mismatch in the sender)")
		}
		if err := o.unchanged(j); err != nil {
			return nil, err
		}
		reply, err = o.setAttr(m)
	case *wire.SetXattr:
		if err := o.unchanged(j); err != nil || m.Inode != j.Inode {
			return nil, cmp.Or(err, o.Reject(ashlar.Invalid, "a batched metadata change refers to a different inode than its batch entry (a bug or version mismatch in the sender)"))
		}
		reply, err = o.setXattr(m)
	case *wire.RemoveXattr:
		if err := o.unchanged(j); err != nil || m.Inode != j.Inode {
			return nil, cmp.Or(err, o.Reject(ashlar.Invalid, "a batched metadata change refers to a different inode than its batch entry (a bug or version mismatch in the sender)"))
		}
		reply, err = o.removeXattr(m)
	}
	if err != nil {
		return nil, err
	}
	e, _ = reply.(*wire.Entry)
	return e, nil
}

// unchanged refuses a change of attributes that others have changed since it was made.
func (o *Op) unchanged(j *wire.Journaled) error {
	i, err := o.Inode(j.Inode)
	if err == nil && i.Attr.Ctime != j.Was {
		err = o.Reject(ashlar.Stale, "the inode was modified after the client buffered this metadata change")
	}
	return err
}

// leads tells whether a name leads to an inode.
func (o *Op) leads(dir ashlar.Inode, name string, ino ashlar.Inode) (bool, error) {
	var d Dentry
	ok, err := key.Load(o.Tx, key.Dentry(dir, name), &d)
	return ok && d.Inode == ino, err
}

// numbers returns numbers for a new inode of a partition and n-1 things that hang
// on it: those that its maker was given, if it was.
func (o *Op) numbers(p ashlar.Partition, n uint64) (uint64, error) {
	if o.given == 0 {
		return key.NextN(o.Tx, p, key.CounterID, n)
	}
	id := uint64(o.given) & (1<<(64-ashlar.PartitionBits) - 1)
	if o.cache != nil {
		return id, nil
	}
	next, _, err := key.LoadNumber(o.Tx, key.Counter(p, key.CounterID))
	if err == nil && (ashlar.PartitionOf(o.given) != p || id == 0 || id+n > next) {
		err = o.Reject(ashlar.Invalid, "the client chose an inode number that the masters had not reserved for its session")
	}
	return id, err
}

// reserveInodes evaluates wire.ReserveInodes.
func (o *Op) reserveInodes(m *wire.ReserveInodes) (wire.Message, error) {
	o.Name = "reserve inodes"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if m.N == 0 || m.N > wire.ReserveInodesMax {
		return nil, o.Reject(ashlar.Invalid, "the number of inode numbers to reserve is 0 or exceeds the limit (a bug or version mismatch in the sender)")
	}
	p := ashlar.PartitionOf(i.Attr.Inode)
	id, err := key.NextN(o.Tx, p, key.CounterID, uint64(m.N))
	if err != nil {
		return nil, err
	}
	first := ashlar.InPartition[ashlar.Inode](p, id)
	if o.By != nil {
		key.StoreNumber(o.Tx, key.Reserved(uint64(o.By.ID), first+ashlar.Inode(m.N-1)), first)
	}
	o.Log("reserve inodes").Inode(first).Text("and on:").Number(uint64(m.N))
	return &wire.ReserveInodesReply{First: first}, nil
}
