package nfs

import (
	"bytes"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// setCurrent makes something the current file.
func (c *compound) setCurrent(n node, st status) status {
	if st == ok {
		c.cur, c.curState = n, stateID{}
	}
	return st
}

// putFH implements PUTFH.
func (c *compound) putFH() status {
	h := c.r.Opaque(128)
	if c.r.Err() != nil {
		return errBadXDR
	}
	return c.setCurrent(c.find(h))
}

// putRootFH implements PUTROOTFH and PUTPUBFH.
func (c *compound) putRootFH() status { return c.setCurrent(c.enter(c.exports.top)) }

// getFH implements GETFH.
func (c *compound) getFH() status {
	if c.cur.none() {
		return errNoFileHandle
	}
	c.w.Opaque(c.s.handle(&c.cur))
	return ok
}

// saveFH implements SAVEFH.
func (c *compound) saveFH() status {
	if c.cur.none() {
		return errNoFileHandle
	}
	c.saved, c.savedState = c.cur, c.curState
	return ok
}

// restoreFH implements RESTOREFH.
func (c *compound) restoreFH() status {
	if c.saved.none() {
		return errRestoreFH
	}
	c.cur, c.curState = c.saved, c.savedState
	return ok
}

// name reads a name.
func (c *compound) name() (string, status) {
	b := c.r.Opaque(messageMax)
	switch {
	case c.r.Err() != nil:
		return "", errBadXDR
	case len(b) == 0:
		return "", errInval
	case len(b) > ashlar.NameMax:
		return "", errNameTooLong
	case string(b) == "." || string(b) == ".." || bytes.ContainsAny(b, "/\x00"):
		return "", errBadName
	}
	return string(b), ok
}

// directory returns the attributes of the current directory, in which the client must be allowed to look
// names up.
func (c *request) directory() (ashlar.Attr, status) {
	a, st := c.attr(&c.cur)
	switch {
	case st != ok:
	case a.Type == ashlar.TypeSymlink:
		st = errSymlink
	case a.Type != ashlar.TypeDir:
		st = errNotDir
	default:
		st = c.may(&a, mayExec, false)
	}
	return a, st
}

// lookup implements LOOKUP.
func (c *compound) lookup() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	if _, st := c.directory(); st != ok {
		return st
	}
	if p := c.cur.above; p != nil {
		next := p.children[name]
		if next == nil {
			return errNoEnt
		}
		return c.setCurrent(c.enter(next))
	}
	next := c.mounted(name)
	if next != nil && c.lets(next) {
		return c.setCurrent(c.enter(next))
	}
	a, err := c.cur.export.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, name)
	if errors.Is(err, ashlar.NotExist) && next != nil && c.leads(next) {
		return c.setCurrent(c.enter(next))
	}
	if err != nil {
		return c.statusOf(err)
	}
	return c.setCurrent(c.within(c.cur.export, a.Inode, a.Gen))
}

// mounted returns what clients mount below the current directory, which is one of an export, by a name in it:
// an export, or what leads to some. It is nil if that is nothing.
func (c *request) mounted(name string) *above {
	if x := c.cur.export; c.cur.ino == x.root {
		return x.at.children[name]
	}
	return nil
}

// lookupParent implements LOOKUPP. From the root of an export it leads to where that is mounted.
func (c *compound) lookupParent() status {
	if _, st := c.directory(); st != ok {
		return st
	}
	p := c.cur.above
	if p == nil && c.cur.ino == c.cur.export.root {
		p = c.cur.export.at
	}
	if p != nil {
		if p.up == nil {
			return errNoEnt
		}
		return c.setCurrent(c.enter(p.up))
	}
	x := c.cur.export
	a, err := x.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, "..")
	for up := a; err == nil && up.Inode != x.root; { // a mount may have moved the directory out of the export
		if up.Inode == x.fs.Root() {
			return errStale
		}
		up, err = x.fs.Lookup(c.ctx, c.cur.checked(), up.Inode, "..")
	}
	if err != nil {
		return c.statusOf(err)
	}
	return c.setCurrent(c.within(x, a.Inode, a.Gen))
}

// names of a directory are numbered from here on: clients keep those before for themselves.
const firstCookie = 3

// entryMin is about the least that a name takes in an answer, in bytes.
const entryMin = 64

// readDir implements READDIR. Names have the positions that they have at a mount.
func (c *compound) readDir() status {
	cookie := c.r.Uint64()
	c.r.Fixed(verifierBytes)
	c.r.Uint32() // a hint for names alone
	most := int(min(c.r.Uint32(), ioMax))
	want, _ := readBitmap(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	a, st := c.attr(&c.cur)
	switch {
	case st != ok:
		return st
	case a.Type != ashlar.TypeDir:
		return errNotDir
	}
	if st := c.may(&a, mayRead, false); st != ok {
		return st
	}
	if !c.call.Room(c.ctx, most) {
		return errDelay
	}
	if cookie > 0 && cookie < firstCookie {
		return errBadCookie
	}
	start := c.w.Len()
	c.w.Fixed(make([]byte, verifierBytes))
	any, full := false, false
	// add writes an entry if there is room for it, with the two numbers that end the list.
	add := func(cookie uint64, name string, n *node, a *ashlar.Attr) status {
		at := c.w.Len()
		c.w.Bool(true)
		c.w.Uint64(cookie)
		c.w.Text(name)
		if st := c.putAttrs(want, n, a); st != ok {
			return st
		}
		if full = c.w.Len()+8-start > most; full {
			c.w.Truncate(at)
		}
		any = any || !full
		return ok
	}
	if c.cur.above != nil {
		st = c.listAbove(cookie, &full, add)
	} else {
		st = c.listIn(cookie, most, &full, add)
	}
	if st != ok {
		return st
	}
	if full && !any {
		return errTooSmall
	}
	c.w.Bool(false)
	c.w.Bool(!full)
	return ok
}

// listAbove lists what leads to exports that the client may use.
func (c *request) listAbove(cookie uint64, full *bool, add func(uint64, string, *node, *ashlar.Attr) status) status {
	for i, name := range c.cur.above.names() {
		at := uint64(i) + firstCookie
		if at <= cookie {
			continue
		}
		n, st := c.enter(c.cur.above.children[name])
		if st != ok {
			continue
		}
		a, st := c.attr(&n)
		if st == ok {
			st = add(at, name, &n, &a)
		}
		if st != ok || *full {
			return st
		}
	}
	return ok
}

// listIn lists a directory of an export.
func (c *request) listIn(cookie uint64, most int, full *bool, add func(uint64, string, *node, *ashlar.Attr) status) status {
	const before = firstCookie - 1
	fs := c.cur.export.fs
	m := &wire.Readdir{Inode: c.cur.ino, Cookie: max(cookie, before) - before, Limit: uint32(min(max(most/entryMin/2, 16), 1024)), Plus: true}
	for {
		r, err := fs.Readdir(c.ctx, c.cur.checked(), m)
		if err != nil {
			return c.statusOf(err)
		}
		for k := range r.Entries {
			e := &r.Entries[k]
			m.Cookie = e.Cookie
			n, st := c.within(c.cur.export, e.Inode, e.Attr.Gen)
			if p := c.mounted(e.Name); p != nil && c.lets(p) {
				if n, st = c.enter(p); st == ok {
					e.Attr, st = c.attr(&n)
				}
			} else {
				fs.Shown(&e.Attr)
			}
			if st != ok {
				return st
			}
			if st := add(e.Cookie+before, e.Name, &n, &e.Attr); st != ok || *full {
				return st
			}
		}
		if r.EOF {
			return ok
		}
	}
}

// readLink implements READLINK.
func (c *compound) readLink() status {
	a, st := c.attr(&c.cur)
	if st != ok {
		return st
	}
	if a.Type != ashlar.TypeSymlink {
		return errWrongType
	}
	target, err := c.cur.export.fs.Readlink(c.ctx, c.cur.checked(), c.cur.ino)
	if err == nil {
		c.w.Text(target)
	}
	return c.statusOf(err)
}

// changing begins a change of names in the current directory. told writes what clients want to know of it:
// the directory before and after, and whether nothing else changed it meanwhile.
func (c *compound) changing(dir *node) (told func(), st status) {
	before, st := c.attr(dir)
	return func() {
		after, st := c.attr(dir)
		if st != ok { // it is not there any more
			after = before
		}
		c.w.Bool(st == ok && after.Version == before.Version+1)
		c.w.Uint64(uint64(before.Ctime))
		c.w.Uint64(uint64(after.Ctime))
	}, st
}

// create implements CREATE, which makes all but regular files.
func (c *compound) create() status {
	m := &wire.Make{Exclusive: true}
	switch kind := c.r.Uint32(); kind {
	case 2:
		m.Type = ashlar.TypeDir
	case 3, 4:
		m.Type = map[uint32]ashlar.FileType{3: ashlar.TypeBlock, 4: ashlar.TypeChar}[kind]
		major, minor := c.r.Uint32(), c.r.Uint32()
		m.Rdev = uint32(unix.Mkdev(major, minor))
	case 5:
		m.Type, m.Target = ashlar.TypeSymlink, string(c.r.Opaque(messageMax))
	case 6:
		m.Type = ashlar.TypeSocket
	case 7:
		m.Type = ashlar.TypeFIFO
	default:
		return errBadType
	}
	name, st := c.name()
	set, st2 := c.readChange()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case st != ok:
		return st
	case st2 != ok:
		return st2
	}
	if _, st := c.directory(); st != ok {
		return st
	}
	if st := c.changeable(); st != ok {
		return st
	}
	dir := c.cur
	if (m.Type == ashlar.TypeBlock || m.Type == ashlar.TypeChar) && dir.cred.UID != 0 {
		return errPerm
	}
	m.Parent, m.Name, m.Mode, m.Umask = dir.ino, name, set.Mode, set.umask
	if m.Type == ashlar.TypeSymlink {
		m.Mode, m.Umask = ashlar.ModePerm, 0
	}
	told, st := c.changing(&dir)
	if st != ok {
		return st
	}
	a, err := dir.export.fs.Make(c.ctx, dir.cred, m)
	if err != nil {
		return c.statusOf(err)
	}
	if st := c.setCurrent(c.within(dir.export, a.Inode, a.Gen)); st != ok {
		return st
	}
	done := c.rest(&set)
	told()
	done.write(c.w)
	return ok
}

// rest sets what is to be set of something that was just made with its mode, and returns what of it was.
func (c *compound) rest(m *change) (done bitmap) {
	done = m.which.and(bitsOf(attrMode, attrModeUmask))
	if m.Valid &^= wire.SetMode; m.Valid != 0 && c.change(m, anonymous) == ok {
		return m.which
	}
	return done
}

// remove implements REMOVE.
func (c *compound) remove() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	if _, st := c.directory(); st != ok {
		return st
	}
	if st := c.changeable(); st != ok {
		return st
	}
	told, st := c.changing(&c.cur)
	if st != ok {
		return st
	}
	fs := c.cur.export.fs
	for dir := false; ; dir = true {
		_, err := fs.Remove(c.ctx, c.cur.cred, c.cur.ino, name, dir)
		if errors.Is(err, ashlar.IsDir) && !dir {
			continue
		}
		if err == nil {
			told()
		}
		return c.statusOf(err)
	}
}

// rename implements RENAME, from the saved directory to the current one.
func (c *compound) rename() status {
	from, st := c.name()
	to, st2 := c.name()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case st != ok:
		return st
	case st2 != ok:
		return st2
	}
	target, st := c.both()
	if st != ok {
		return st
	}
	source := c.saved
	c.cur = source
	_, st = c.directory()
	c.cur = target
	if st != ok {
		return st
	}
	toldFrom, st := c.changing(&source)
	if st != ok {
		return st
	}
	toldTo, st := c.changing(&target)
	if st != ok {
		return st
	}
	_, _, err := target.export.fs.Rename(c.ctx, target.cred, &wire.Rename{OldParent: source.ino, OldName: from, NewParent: target.ino, NewName: to})
	if err != nil {
		return c.statusOf(err)
	}
	toldFrom()
	toldTo()
	return ok
}

// both checks that the saved and the current file handle are of one export, in all of which a client is the same
// user, and that it may change that; the current one must be a directory.
func (c *compound) both() (target node, st status) {
	if c.saved.none() || c.cur.none() {
		return c.cur, errNoFileHandle
	}
	if _, st := c.directory(); st != ok {
		return c.cur, st
	}
	if st := c.changeable(); st != ok {
		return c.cur, st
	}
	if c.saved.export != c.cur.export {
		return c.cur, errXDev
	}
	return c.cur, ok
}

// link implements LINK, which gives the saved file a name in the current directory.
func (c *compound) link() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	dir, st := c.both()
	if st != ok {
		return st
	}
	told, st := c.changing(&dir)
	if st != ok {
		return st
	}
	_, err := dir.export.fs.Link(c.ctx, dir.cred, c.saved.ino, dir.ino, name)
	if err == nil {
		told()
	}
	return c.statusOf(err)
}
