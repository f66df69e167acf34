package metacache

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Announced reports whether this client has created a file, or raised its version, since it got
// the exclusive lease that it holds.
func (t *Tree) Announced(ino ashlar.Inode) bool {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	return x != nil && x.announced
}

// learnAnnounced takes in the answer to an operation that may have raised a file's version under
// the present lease.
func (l *leases) learnAnnounced(asked uint64, m wire.Message, e *wire.Entry) {
	leased, raised := e.Lease == wire.LeaseExclusive, false
	switch m := m.(type) {
	case *wire.Commit: // the answer shows no lease while that is being recalled
		raised = true
	case *wire.Make:
		raised = leased && e.Created
	case *wire.Open:
		raised = leased && m.Truncate
	case *wire.SetAttr:
		raised = leased && m.Valid&wire.SetSize != 0
	}
	if !raised {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	ino := e.Attr.Inode
	if x := l.m[ino]; x != nil && x.mode == wire.LeaseExclusive && !l.outdatedGrants.outdated(ino, asked) {
		x.announced = true
	}
}
