package metacache

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// View is what may be answered from what is known here, for one request: whether the
// session's lease holds is looked at once, as that takes a system call. What is asked
// of it is as of then or later.
type View struct {
	t    *Tree
	left time.Duration
}

// View looks at the session's lease.
func (t *Tree) View() View { return View{t, t.left()} }

// Known returns attributes that are known here without asking, if any are.
func (v View) Known(ino ashlar.Inode) (ashlar.Attr, bool) {
	a, _, ok := v.attr(ino)
	if !ok {
		return a, false
	}
	if now, ok := v.t.files.Attr(ino); ok {
		return now, true
	}
	return a, true
}

// Keep is how long caches above may answer for an inode (its attributes, of a
// directory its names) without asking again; they are told before that if the
// lease is given back.
func (v View) Keep(ino ashlar.Inode) time.Duration {
	l := &v.t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x == nil || x.giving != nil || x.mode == wire.LeaseNone {
		return 0
	}
	return v.left
}

// Leads tells whether it is known here under a lease that a name leads to an
// inode.
func (v View) Leads(dir ashlar.Inode, name string, ino ashlar.Inode) bool {
	to, ok := v.name(dir, name)
	return ok && to == ino
}

// Finds tells whether it is known here what a name leads to, or that it leads to
// nothing.
func (v View) Finds(dir ashlar.Inode, name string) bool {
	_, known, _ := v.lookup(dir, name)
	return known
}

// Changes tells whether a name in a directory, and what it leads to, may be changed
// here without asking; with no name, attributes of an inode.
func (t *Tree) Changes(ino ashlar.Inode, name string) bool {
	l := t.maker(&ashlar.Cred{Checked: true})
	if l == nil {
		return false
	}
	defer l.mu.Unlock()
	x := l.own(ino)
	return x != nil && (name == "" || l.owns(x, name))
}

// Known is that of a View of this moment.
func (t *Tree) Known(ino ashlar.Inode) (ashlar.Attr, bool) { return t.View().Known(ino) }

// OpenKnown returns what is known under a lease of a file that is to be opened. One that may
// be being removed is for the leader, and so is one to be written whose name is not known
// here: its chunks note that.
func (t *Tree) OpenKnown(ino ashlar.Inode, write bool) (e wire.Entry, ok bool) {
	if t.left() == 0 {
		return e, false
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(ino)
	if x == nil || !x.known || x.going || x.giving != nil || x.attr.Nlink == 0 || write && (x.hint == "" || x.attr.IsWriteOnce()) {
		return e, false
	}
	x.used = true
	return wire.Entry{Attr: x.attr, Object: x.object, Hint: x.hint}, true
}
