package nfs

import (
	"golang.org/x/sys/unix"
	"strings"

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

func (c *compound) putFH() status {
	h := c.r.Opaque(128)
	if c.r.Err() != nil {
		return errBadXDR
	}
	return c.put(c.find(h))
}

// putRootFH implements PUTROOTFH and PUTPUBFH.
func (c *compound) putRootFH() status { return c.put(c.enter(c.exports.top)) }

func (c *compound) getFH() status {
	if c.cur.none() {
		return errNoFileHandle
	}
	c.w.Opaque(c.s.handle(&c.cur))
	return ok
}

func (c *compound) saveFH() status {
	if c.cur.none() {
		return errNoFileHandle
	}
	c.saved, c.savedState = c.cur, c.curState
	return ok
}

func (c *compound) restoreFH() status {
	if c.saved.none() {
		return errNoFileHandle
	}
	c.cur, c.curState = c.saved, c.savedState
	return ok
}

// name reads a name.
func (c *compound) name() (string, status) {
	b := c.r.Opaque(messageMax)
	if c.r.Err() != nil {
		return "", errBadXDR
	}
	return nameOf(b)
}

func (c *compound) lookup() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	n, st := c.child(name)
	if p := c.cur.above; p != nil && (st == errNoEnt || st == errAccess) { // above the exports, a lookup is part of a mount
		c.logRefusal(strings.TrimSuffix(p.path, "/")+"/"+name, st)
	}
	return c.setCurrent(n, st)
}

func (c *compound) lookupParent() status { return c.setCurrent(c.parent()) }

// readDir implements READDIR. Names have the positions that they have at a mount.
func (c *compound) readDir() status {
	cookie := c.r.Uint64()
	c.r.Fixed(verifierBytes)
	c.r.Uint32() // a hint for names alone
	most := min(int(min(c.r.Uint32(), ioMax)), c.session.replyMax(c.slot)-(c.w.Len()-c.start))
	want, _ := readBitmap(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	dir, st := c.listable()
	if st != ok {
		return st
	}
	if !c.call.Reserve(c.ctx, most) {
		return errDelay
	}
	if cookie > 0 && cookie < firstCookie {
		return errBadCookie
	}
	searched := c.may(&dir, mayExec, false)
	if searched != ok && searched != errAccess {
		return searched
	}
	start := c.w.Len()
	c.w.Fixed(make([]byte, verifierBytes))
	any, full := false, false
	// add writes an entry if it fits together with the two numbers that end the list.
	add := func(cookie uint64, name string, n *node, a *ashlar.Attr) status {
		at := c.w.Len()
		c.w.Bool(true)
		c.w.Uint64(cookie)
		c.w.Text(name)
		if st := c.putListed(want, n, a, searched); st != ok {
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
	if full && !any || c.w.Len()+8-start > most {
		return errTooSmall
	}
	c.w.Bool(false)
	c.w.Bool(!full)
	return ok
}

func (c *compound) readLink() status {
	target, st := c.target()
	c.w.Text(target)
	return st
}

// changing begins a change of names in the current directory. told writes what clients want to know of it:
// the directory before and after, and whether nothing else changed it meanwhile.
func (c *compound) changing(dir *node) (told func(), st status) {
	before, st := c.attr(dir)
	if st == errStale && c.begun() {
		st = ok
	}
	w := c.watch(dir, &before)
	return func() {
		after, st := c.attr(dir)
		if st != ok { // it is not there any more
			after = before
		}
		c.w.Bool(st == ok && alone(&w, &before, &after))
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
	set, st2 := c.readInitial()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case st != ok:
		return st
	case st2 != ok:
		return st2
	}
	dir := c.cur
	told, st := c.changing(&dir)
	if st != ok {
		return st
	}
	m.Name = name
	if st := c.setCurrent(c.makeName(m, &set)); st != ok {
		return st
	}
	done := c.rest(&set)
	told()
	done.write(c.w)
	return ok
}

func (c *compound) remove() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	told, st := c.changing(&c.cur)
	if st != ok {
		return st
	}
	for dir := c.knownDirectory(name); ; dir = !dir { // the name may pass from one sort to the other meanwhile
		if st = c.removeName(name, dir); dir && st != errNotDir || !dir && st != errIsDir {
			break
		}
	}
	if st == ok {
		told()
	}
	return st
}

// knownDirectory tells whether a name is that of a directory, if the masters need not be asked.
func (c *compound) knownDirectory(name string) bool {
	if c.cur.export == nil {
		return false
	}
	ino, _ := c.cur.export.fs.CachedName(c.cur.ino, name)
	a, known := c.cur.export.fs.Known(ino)
	return known && a.Type == ashlar.TypeDir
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
	toldFrom, st := c.changing(&c.saved)
	if st != ok {
		return st
	}
	toldTo, st := c.changing(&c.cur)
	if st != ok {
		return st
	}
	if st := c.moveName(c.saved, from, to); st != ok {
		return st
	}
	toldFrom()
	toldTo()
	return ok
}

// link implements LINK, which gives the saved file a name in the current directory.
func (c *compound) link() status {
	name, st := c.name()
	if st != ok {
		return st
	}
	told, st := c.changing(&c.cur)
	if st != ok {
		return st
	}
	if st = c.addName(c.saved, name); st == errPerm {
		if a, _ := c.attr(&c.saved); a.Type == ashlar.TypeDir {
			return errIsDir
		}
	}
	if st != ok {
		return st
	}
	told()
	return ok
}
