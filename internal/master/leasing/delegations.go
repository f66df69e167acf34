package leasing

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A read delegation promises an NFS client that a file does not change. While it exists, no
// operation writes the file's inode, no session holds an exclusive lease on the file, and nobody
// holds a write lock on it. Unlike a lease, a delegation also restricts its own gateway's session.

// delegated returns a *Recall if any of the files has a delegation.
func delegated(tx meta.Tx, inos ...ashlar.Inode) error {
	var found []ashlar.Inode
	for _, ino := range inos {
		if meta.IsDelegated(tx, ino) {
			found = append(found, ino)
		}
	}
	if found == nil {
		return nil
	}
	return &Recall{Delegated: found}
}

// checkIntent returns a *Recall for an operation that conflicts with delegations although it may
// write no inode, and for a new delegation that conflicts with an exclusive lease.
func (t *Tables) checkIntent(tx meta.Tx, env *meta.Env, body wire.Message) error {
	if m, ok := body.(*wire.Delegate); ok {
		inos := []ashlar.Inode{m.Entry.Delegated()}
		if err := meta.CheckDelegate(tx, env, m); err != nil { // a refusal costs no log entry
			return err
		}
		if t.Leases.Blocked(0, inos, wire.LeaseShared) {
			return &Recall{Inodes: inos, Keep: wire.LeaseShared, Own: true, Optional: true}
		}
		return nil
	}
	return delegated(tx, intended(tx, body)...)
}

// intended returns the files that an operation is about to write, lock for writing or replace.
func intended(tx meta.Tx, body wire.Message) []ashlar.Inode {
	var ino ashlar.Inode
	conflicts := true
	switch m := body.(type) {
	case *wire.RecallDelegations:
		ino = m.Inode
	case *wire.ReclaimLocks:
		ino = m.Inode
	case *wire.CloneInto:
		ino = m.Target
	case *wire.Open:
		ino, conflicts = m.Inode, m.Write
	case *wire.AcquireLease:
		ino, conflicts = m.Inode, m.Mode == wire.LeaseExclusive
	case *wire.SetLock:
		ino, conflicts = m.Lock.Inode, excludesReaders(&m.Lock)
	case *wire.TestLock:
		ino, conflicts = m.Lock.Inode, excludesReaders(&m.Lock)
	case *wire.WaitLock:
		ino, conflicts = m.Lock.Inode, excludesReaders(&m.Lock) && !m.Cancel
	case *wire.Clone:
		if m.Replace {
			return named(tx, m.Parent, m.Name)
		}
	}
	if ino == 0 || !conflicts {
		return nil
	}
	return []ashlar.Inode{ino}
}

// excludesReaders reports whether a lock conflicts with the read locks of NFS clients.
func excludesReaders(l *wire.Lock) bool {
	return l.Type == wire.Exclusive && l.Class.Meets(wire.LockPOSIX)
}

// CheckChange returns a *Recall if an operation that writes these inodes conflicts with delegations.
// The source of a clone or snapshot is exempt, because an NFS client sees no change in it.
func CheckChange(tx meta.Tx, body wire.Message, inos ...ashlar.Inode) error {
	source := cloneSource(body)
	return delegated(tx, slices.DeleteFunc(slices.Clone(inos), func(ino ashlar.Inode) bool { return ino == source })...)
}

// cloneSource returns the file that an operation clones, or 0.
func cloneSource(body wire.Message) ashlar.Inode {
	switch m := body.(type) {
	case *wire.Clone:
		return m.Source
	case *wire.CloneInto:
		return m.Source
	case *wire.CloneTemporary:
		return m.Source
	}
	return 0
}
