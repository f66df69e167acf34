package meta

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ReleaseLocks gives up what a session that has ended held, of at most limit
// files; more tells whether something is left.
func ReleaseLocks(tx Tx, env *Env, s ashlar.SessionID, limit int) (more bool, note string, err error) {
	le := lockEnv(tx, env)
	more, note, err = lock.Release(tx, le, s, limit)
	if err == nil {
		_, err = lock.Regrant(tx, le)
	}
	if err == nil {
		err = addEntries(tx, env)
	}
	return more, note, err
}

// ListLocks lists locks and who waits for them, for whoever may ask without a
// session.
func ListLocks(tx Tx, env *Env, m *wire.ListLocks) (wire.Message, error) {
	reply, _, _, err := evaluateLock(tx, env, &wire.Operation{Body: m})
	return reply, err
}

// imageLocks starts the names of the locks that the owners of images hold.
const imageLocks = "image/"

// ImageOwner answers wire.GetImageOwner.
func ImageOwner(tx Tx, env *Env, m *wire.GetImageOwner) (wire.Message, error) {
	name := imageLocks + m.UUID
	if _, held := tx.Get(key.Name(name)); !held {
		return &wire.ListLocksReply{}, nil
	}
	reply, err := ListLocks(tx, env, &wire.ListLocks{After: lock.CursorAt(name), Limit: 1})
	if r, ok := reply.(*wire.ListLocksReply); ok {
		r.Next = nil // it names another lock
	}
	return reply, err
}

// DelegatedLocks tells of every session that grants the locks of a file by itself, or with 0 of
// any. f must not use tx.
func DelegatedLocks(tx Tx, ino ashlar.Inode, f func(ashlar.Inode, ashlar.SessionID)) {
	lock.Delegated(tx, ino, f)
}

// RegrantLocks grants what can be since somebody has ceased to wait.
func RegrantLocks(tx Tx, env *Env) (note string, err error) {
	return lock.Regrant(tx, lockEnv(tx, env))
}

func lockEnv(tx Tx, env *Env) *lock.Env {
	return &lock.Env{
		Now: env.Timestamp(), Ahead: env.Ahead, Queue: env.Locks, LeaseExpiry: NFSClients(tx).Expiry,
		Live: func(s ashlar.SessionID) bool {
			_, err := session.Live(tx, s)
			return err == nil
		},
		Expired: func(id ashlar.SessionID) bool {
			s, err := session.Get(tx, id)
			return err == nil && s != nil && s.State == session.Fenced
		},
	}
}

// evaluateLock evaluates an operation of the lock manager. A file that is
// locked must be there, and whoever gets a lock is told its present state.
func evaluateLock(tx Tx, env *Env, o *wire.Operation) (reply wire.Message, note string, handled bool, err error) {
	var l *wire.Lock
	withdraws := false
	switch m := o.Body.(type) {
	case *wire.SetLock:
		l = &m.Lock
	case *wire.WaitLock:
		l, withdraws = &m.Lock, m.Cancel
	}
	if m, ok := o.Body.(*wire.DelegateLocks); ok {
		if _, err = entryOf(tx, env, m.Inode); err != nil {
			return nil, "", true, err
		}
		if IsDelegated(tx, m.Inode) { // the leader must see every write lock
			return &wire.DelegatedLocks{}, "", true, nil
		}
	}
	if waits(o.Body) && env.Locks == nil {
		return nil, "", true, ashlar.E("lock", ashlar.NotReady, "", nil)
	}
	var entry *wire.Entry
	if l != nil && l.Type != wire.Unlocked {
		if entry, err = entryOf(tx, env, l.Inode); err != nil && !withdraws {
			return nil, "", true, err
		}
	}
	reply, note, handled, err = lock.Evaluate(tx, lockEnv(tx, env), &lock.Call{Session: o.Session, NFSClient: o.For.ID, Body: o.Body})
	if !handled || err != nil {
		return nil, "", handled, err
	}
	if r, ok := reply.(*wire.LockReply); ok && r.Granted && entry != nil {
		r.Entries = []wire.Entry{*entry}
	}
	switch r := reply.(type) {
	case *wire.TestLockReply:
		r.Client = clientOf(tx, r.Session)
	case *wire.ListLocksReply:
		describeLocks(tx, r)
	}
	return reply, note, true, addEntries(tx, env)
}

// waits tells whether an operation needs the queue.
func waits(body wire.Message) bool {
	switch body.(type) {
	case *wire.WaitLock, *wire.WatchLock, *wire.WaitName, *wire.WatchName, *wire.ListLocks:
		return true
	}
	return false
}

// clientShown is how much of a session's name is shown, in bytes.
const clientShown = 256

// clientOf returns the name that a session gave itself, or an NFS client's label.
func clientOf(tx Tx, id ashlar.SessionID) string {
	name := ""
	if s, err := session.Get(tx, id); err == nil && s != nil {
		name = s.Name
	} else if x, err := NFSClients(tx).Get(id); err == nil {
		name = x.Label
	}
	return name[:min(len(name), clientShown)]
}

// describeLocks adds paths and clients to a list.
func describeLocks(tx Tx, r *wire.ListLocksReply) {
	clients, paths := map[ashlar.SessionID]string{}, map[ashlar.Inode]string{}
	for i := range r.Locks {
		s := &r.Locks[i]
		if _, ok := clients[s.Session]; !ok {
			clients[s.Session] = clientOf(tx, s.Session)
		}
		s.Client = clients[s.Session]
		if s.Name != "" {
			continue
		}
		if _, ok := paths[s.Lock.Inode]; !ok {
			paths[s.Lock.Inode] = namespace.FullPath(tx, s.Lock.Inode)
		}
		s.Path = paths[s.Lock.Inode]
	}
}

// addEntries completes the answers of waiters that were granted their lock. A
// file that is gone meanwhile has no entry, and its lock no meaning.
func addEntries(tx Tx, env *Env) error {
	for _, g := range env.Locks.Granted() {
		if g.Reply == nil || !g.Reply.Granted {
			continue
		}
		e, err := entryOf(tx, env, g.Waiter.Lock.Inode)
		switch {
		case err == nil:
			g.Reply.Entries = []wire.Entry{*e}
		case ashlar.KindOf(err) != ashlar.Stale:
			return err
		}
	}
	return nil
}

func entryOf(tx Tx, env *Env, ino ashlar.Inode) (*wire.Entry, error) {
	ns := namespace.Env{Now: env.Timestamp(), Opens: env.Opens, Placer: env.Placer, Space: env.Space}
	call := namespace.Call{Cred: &ashlar.Cred{Checked: true}, Body: &wire.GetAttr{Inode: ino}}
	reply, _, _, err := Namespace.Evaluate(tx, &ns, &call)
	if err != nil {
		return nil, err
	}
	return reply.(*wire.Entry), nil
}
