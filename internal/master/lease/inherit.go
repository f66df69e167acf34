package lease

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bequest names the session that gets some exclusive leases of another session when that one ends.
type bequest struct {
	heir   ashlar.SessionID
	inodes []ashlar.Inode
}

// Bequeath makes End pass the exclusive leases of a session on some inodes to heir.
func (t *Table) Bequeath(s, heir ashlar.SessionID, inos []ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of(heir) // End removes the entry, and an heir without one gets nothing
	t.of(s).bequest = bequest{heir, inos}
}

// passOn gives the heir of a session its leases. t.mu must be held.
func (t *Table) passOn(s ashlar.SessionID, b bequest) {
	if t.sessions[b.heir] == nil {
		return
	}
	for _, ino := range b.inodes {
		if t.holdsExclusive(s, ino) {
			t.hold(b.heir, ino, wire.LeaseExclusive)
		}
	}
}

// ExclusiveAmong returns those of the inodes on which a session holds an exclusive lease.
func (t *Table) ExclusiveAmong(s ashlar.SessionID, inos []ashlar.Inode) (held []ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inos {
		if t.holdsExclusive(s, ino) {
			held = append(held, ino)
		}
	}
	return held
}

// holdsExclusive reports whether a session holds an exclusive lease. t.mu must be held.
func (t *Table) holdsExclusive(s ashlar.SessionID, ino ashlar.Inode) bool {
	if i := t.exclusive[ino]; i != nil {
		for _, h := range i.held {
			if h.session == s {
				return h.mode == wire.LeaseExclusive
			}
		}
	}
	return false
}

// Changed returns a channel that is closed at the next End, or earlier.
func (t *Table) Changed() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}
