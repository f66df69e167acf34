package nfs

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// How calls of every version change names. All are names in the current directory.

// nameable tells whether the current file is a directory in which the client may try to change names.
func (c *request) nameable() status {
	if _, st := c.directory(); st != ok && (c.cur.none() || !c.begun()) {
		return st
	}
	return c.changeable()
}

// makeName makes anything but a regular file, with the mode that set says.
func (c *request) makeName(m *wire.Make, set *change) (node, status) {
	if st := c.nameable(); st != ok {
		return node{}, st
	}
	dir := &c.cur
	if (m.Type == ashlar.TypeBlock || m.Type == ashlar.TypeChar) && dir.cred.UID != 0 {
		return node{}, errPerm
	}
	m.Parent, m.Mode, m.Umask = dir.ino, set.Mode, set.umask
	if m.Type == ashlar.TypeSymlink {
		m.Mode, m.Umask = ashlar.ModePerm, 0
	}
	made, st := c.onceOf(stepName, func() (ashlar.Attr, status) {
		a, err := dir.export.fs.Make(c.ctx, dir.cred, m)
		return a, c.statusOf(err)
	})
	if st != ok {
		return node{}, st
	}
	return c.inside(dir, made.Inode, made.Gen)
}

// rest sets what is to be set of the current file, which was just made with its mode, and returns what of it was.
func (c *request) rest(m *change) (done bitmap) {
	done = m.which.and(bitsOf(attrMode, attrModeUmask))
	if m.Valid &^= wire.SetMode; (m.Valid != 0 || m.which.has(attrACL)) && c.change(m, nil) == ok {
		return m.which
	}
	return done
}

// What is to be if a regular file that is to be made is there, as the RFCs number it.
const createUnchecked, createGuarded, createExclusive, createExclusive41 = 0, 1, 2, 3

// creation is a regular file that a client asks for by its name.
type creation struct {
	name     string
	create   bool
	how      uint32
	set      change
	verifier createVerifier
}

func (o *creation) exclusive() bool { return o.how == createExclusive || o.how == createExclusive41 }

// empties tells whether a file that is there already is to be emptied.
func (o *creation) empties() bool {
	return o.create && o.how == createUnchecked && o.set.Valid&wire.SetSize != 0 && o.set.Size == 0
}

func (o *creation) readVerifier(r *xdr.Reader) { copy(o.verifier[:], r.Fixed(verifierBytes)) }

// findOrCreate makes what has a name the current file, and returns which attributes it has as they were asked for.
// If it did not have to be made it may be of any type.
func (c *request) findOrCreate(o *creation) (made bool, set bitmap, st status) {
	dir := c.cur
	f, made := c.done(stepName)
	if !made && (dir.above != nil || c.mounted(o.name) != nil) {
		if is, st := c.findMounted(o); is {
			return false, set, st
		}
	}
	for !made {
		a, err := dir.export.fs.Lookup(c.ctx, dir.checked(), dir.ino, o.name)
		switch {
		case err == nil:
			// The client may ask anew because it did not hear the answer.
			mine := o.exclusive() && o.verifier.created(&a)
			if o.how != createUnchecked && !mine {
				return false, set, errExist
			}
			if c.cur, st = c.inside(&dir, a.Inode, a.Gen); st != ok {
				return false, set, st
			}
			return false, c.timesToReset(o), ok
		case !o.create || !errors.Is(err, ashlar.NotExist):
			return false, set, c.statusOf(err)
		}
		f, st = c.onceOf(stepName, func() (ashlar.Attr, status) { return c.makeFile(o) })
		if made = st == ok; !made && st != errExist { // otherwise it was made since it was looked up
			return false, set, st
		}
	}
	if c.cur, st = c.inside(&dir, f.Inode, f.Gen); st != ok {
		return false, set, st
	}
	if o.set.Size == 0 {
		o.set.Valid &^= wire.SetSize // it has none
	}
	set = c.timesToReset(o)
	for i, done := range c.rest(&o.set) {
		set[i] |= done
	}
	return true, set, ok
}

// findMounted is findOrCreate where a name may be that of an export, or lead to one. is tells whether that has decided.
func (c *request) findMounted(o *creation) (is bool, st status) {
	n, st := c.child(o.name)
	switch {
	case st == errNoEnt && o.create && c.cur.above != nil:
		return true, errROFS
	case st == errNoEnt:
		return !o.create, st
	case st != ok:
		return true, st
	case n.export == c.cur.export && n.above == nil: // not for this client
		return false, ok
	case o.how != createUnchecked:
		return true, errExist
	}
	c.cur = n
	return true, ok
}

// makeFile creates a regular file. The client record keeps its handle, because the file is about to be written.
func (c *request) makeFile(o *creation) (ashlar.Attr, status) {
	if st := c.changeable(); st != ok {
		return ashlar.Attr{}, st
	}
	m := &wire.Make{Parent: c.cur.ino, Name: o.name, Mode: o.set.Mode, Umask: o.set.umask, Exclusive: true}
	if o.exclusive() {
		m.SetTimes(o.verifier.times(c.cur.export.fs.Now()))
	}
	h, _, err := c.cur.export.fs.Create(c.ctx, c.cur.cred, m, clientstate.WriteFlags)
	if err != nil {
		return ashlar.Attr{}, c.statusOf(err)
	}
	defer c.record.Made(c.ctx, h)
	return h.Attr(), ok
}

// removeName takes away the name of a directory, or of anything else.
func (c *request) removeName(name string, dir bool) status {
	if st := c.nameable(); st != ok {
		return st
	}
	return c.once(stepName, func() status {
		_, err := c.cur.export.fs.Remove(c.ctx, c.cur.cred, c.cur.ino, name, dir)
		return c.statusOf(err)
	})
}

// nameableWith is like nameable for a change that also involves another file.
func (c *request) nameableWith(other *node) status {
	if other.none() {
		return errNoFileHandle
	}
	if st := c.nameable(); st != ok {
		return st
	}
	if !joined(other, &c.cur) {
		return errXDev
	}
	return ok
}

// moveName renames from the directory source.
func (c *request) moveName(source node, from, to string) status {
	if st := c.nameableWith(&source); st != ok {
		return st
	}
	target := c.cur
	c.cur = source
	_, st := c.directory()
	c.cur = target
	if st != ok && !c.begun() {
		return st
	}
	return c.once(stepName, func() status {
		_, _, err := target.export.fs.Rename(c.ctx, target.cred, &wire.Rename{OldParent: source.ino, OldName: from, NewParent: target.ino, NewName: to})
		return c.statusOf(err)
	})
}

// addName gives a file one more name.
func (c *request) addName(of node, name string) status {
	if st := c.nameableWith(&of); st != ok {
		return st
	}
	return c.once(stepName, func() status {
		_, err := c.cur.export.fs.Link(c.ctx, c.cur.cred, of.ino, c.cur.ino, name)
		return c.statusOf(err)
	})
}
