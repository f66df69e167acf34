package nfs

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/xdr"
)

// How calls of every version change names. All are names in the current directory.

// nameable tells whether the current file is a directory in which the client may try to change names.
func (c *request) nameable() status {
	if _, st := c.directory(); st != ok {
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
	a, err := dir.export.fs.Make(c.ctx, dir.cred, m)
	if err != nil {
		return node{}, c.statusOf(err)
	}
	return c.within(dir.export, a.Inode, a.Gen)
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
	verifier [2]int64 // as times
}

func (o *creation) exclusive() bool { return o.how == createExclusive || o.how == createExclusive41 }

// empties tells whether a file that is there already is to be emptied.
func (o *creation) empties() bool {
	return o.create && o.how == createUnchecked && o.set.Valid&wire.SetSize != 0 && o.set.Size == 0
}

func (o *creation) readVerifier(r *xdr.Reader) {
	if b := r.Fixed(verifierBytes); r.Err() == nil {
		for i := range o.verifier { // seconds that every time can say
			o.verifier[i] = int64(binary.BigEndian.Uint32(b[4*i:])&(1<<31-1)) * int64(time.Second)
		}
	}
}

// findOrCreate makes what has a name the current file, and returns which attributes it has as they were asked for.
// If it had to be made it is open, too; otherwise h is nil, and it may be of any type.
func (c *request) findOrCreate(o *creation, flags file.Flags) (h *file.Handle, set bitmap, st status) {
	dir := c.cur
	if o.exclusive() {
		set = bitsOf(attrAccessed, attrModified)
	}
	for h == nil {
		a, err := dir.export.fs.Lookup(c.ctx, dir.checked(), dir.ino, o.name)
		switch {
		case err == nil:
			// The client may ask anew because it did not hear the answer.
			mine := o.exclusive() && a.Type == ashlar.TypeFile && a.Mtime == o.verifier[1] && a.Atime == o.verifier[0]
			if o.how != createUnchecked && !mine {
				return nil, set, errExist
			}
			c.cur, st = c.within(dir.export, a.Inode, a.Gen)
			return nil, set, st
		case !o.create || !errors.Is(err, ashlar.NotExist):
			return nil, set, c.statusOf(err)
		}
		if st := c.changeable(); st != ok {
			return nil, set, st
		}
		h, _, err = dir.export.fs.Create(c.ctx, dir.cred, &wire.Make{
			Parent: dir.ino, Name: o.name, Mode: o.set.Mode, Umask: o.set.umask, Exclusive: true,
		}, flags)
		if err != nil && !errors.Is(err, ashlar.Exist) { // otherwise it was made since it was looked up
			return nil, set, c.statusOf(err)
		}
	}
	a := h.Attr()
	if c.cur, st = c.within(dir.export, a.Inode, a.Gen); st == ok && o.exclusive() {
		_, err := dir.export.fs.SetAttr(c.ctx, ashlar.Cred{Checked: true}, &wire.SetAttr{
			Inode: a.Inode, Valid: wire.SetAtime | wire.SetMtime, Atime: o.verifier[0], Mtime: o.verifier[1],
		})
		st = c.statusOf(err)
	}
	if st != ok {
		_ = h.Release(c.ctx)
		return nil, set, st
	}
	if o.set.Size == 0 {
		o.set.Valid &^= wire.SetSize // it has none
	}
	for i, done := range c.rest(&o.set) {
		set[i] |= done
	}
	return h, set, ok
}

// removeName takes away the name of a directory, or of anything else.
func (c *request) removeName(name string, dir bool) status {
	if st := c.nameable(); st != ok {
		return st
	}
	_, err := c.cur.export.fs.Remove(c.ctx, c.cur.cred, c.cur.ino, name, dir)
	return c.statusOf(err)
}

// beside is nameable for a change that is about another file, too: that must be of the same export, in all of which a
// client is the same user.
func (c *request) beside(other *node) status {
	if other.none() {
		return errNoFileHandle
	}
	if st := c.nameable(); st != ok {
		return st
	}
	if other.export != c.cur.export {
		return errXDev
	}
	return ok
}

// moveName renames from the directory source.
func (c *request) moveName(source node, from, to string) status {
	if st := c.beside(&source); st != ok {
		return st
	}
	target := c.cur
	c.cur = source
	_, st := c.directory()
	c.cur = target
	if st != ok {
		return st
	}
	_, _, err := target.export.fs.Rename(c.ctx, target.cred, &wire.Rename{OldParent: source.ino, OldName: from, NewParent: target.ino, NewName: to})
	return c.statusOf(err)
}

// addName gives a file one more name.
func (c *request) addName(of node, name string) status {
	if st := c.beside(&of); st != ok {
		return st
	}
	_, err := c.cur.export.fs.Link(c.ctx, c.cur.cred, of.ino, c.cur.ino, name)
	return c.statusOf(err)
}
