package metacache

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unlink is a name that the leader is removing, moving or replacing for this client. That changes the
// ctime of the name's inode, so the leader would refuse a change that is buffered meanwhile. The inode is
// recorded at the start, because other replies can update the cached name first. leases.mu guards it.
type unlink struct {
	place
	ino   ashlar.Inode
	known bool // otherwise it may be any inode
}

// beginUnlinks records the unlinks of an operation that changes the given names. mu must be held, and
// changeBuffer.changing must not count the operation yet.
func (l *leases) beginUnlinks(body wire.Message, names []place) (begun []*unlink) {
	for _, u := range l.unlinks {
		if slices.Contains(names, u.place) {
			u.known = false // the leader may evaluate the new operation first
		}
	}
	switch body.(type) {
	case *wire.Remove, *wire.Rename:
		for _, p := range names {
			u := &unlink{place: p}
			if d := l.firm(p.dir); d != nil && l.buffered.changing[p.dir] == 0 {
				n, cached := d.names[p.name]
				u.ino, u.known = n.ino, cached || d.full
			}
			begun = append(begun, u)
		}
	}
	l.unlinks = append(l.unlinks, begun...)
	return begun
}

// endUnlinks removes the records that beginUnlinks has returned. mu must be held.
func (l *leases) endUnlinks(ended []*unlink) {
	l.unlinks = slices.DeleteFunc(l.unlinks, func(u *unlink) bool { return slices.Contains(ended, u) })
}

// forgetUnlinks is called when other clients may change the names of a directory. mu must be held.
func (l *leases) forgetUnlinks(dir ashlar.Inode) {
	for _, u := range l.unlinks {
		u.known = u.known && u.dir != dir
	}
}

// racesWithLeader reports whether an unlink may change one of the written inodes.
func (r *records) racesWithLeader() bool {
	return slices.ContainsFunc(r.leases.unlinks, func(u *unlink) bool {
		return !u.known || slices.ContainsFunc(r.inodes, func(i newInode) bool { return i.Attr.Inode == u.ino })
	})
}
