package metacache

import "github.com/ashlarfs/ashlar"

// Undenied tells whether it is known under a lease that no open of a file denies anything. No other session makes
// one that does before that lease is returned.
func (t *Tree) Undenied(ino ashlar.Inode) bool {
	a, _, ok := t.cachedAttr(ino)
	return ok && a.Flags&ashlar.Denied == 0
}

// OnReturn has f called when nothing is known under a lease any more, before the leader is told.
func (t *Tree) OnReturn(f func(ashlar.Inode)) { t.onReturn.Store(&f) }
