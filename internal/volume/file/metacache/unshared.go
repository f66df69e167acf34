package metacache

import "github.com/ashlarfs/ashlar"

// Unshared reports whether this client has created a file under its leases, and has held the
// exclusive lease ever since. No other client can then have opened or locked the file.
func (t *Tree) Unshared(ino ashlar.Inode) bool {
	if t.left() == 0 {
		return false
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.own(ino)
	return x != nil && x.unshared
}
