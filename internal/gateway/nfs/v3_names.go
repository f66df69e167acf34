package nfs

import (
	"cmp"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// name reads a name. dots is the status of "." and "..".
func (c *call3) name(dots status) (string, status) {
	b := c.r.Opaque(messageMax)
	switch string(b) {
	case "":
		return "", errAccess // RFC 1813, 3.2
	case ".", "..":
		return string(b), dots
	}
	return nameOf(b)
}

// valid returns what is wrong with the arguments, all of which were read.
func (c *call3) valid(each ...status) status {
	if c.r.Err() != nil {
		return errBadXDR
	}
	return cmp.Or(each...)
}

// atTop tells whether the current directory is one above which a client of version 3 finds nothing but itself.
func (c *call3) atTop() bool { return c.cur.above != nil || c.cur.ino == c.cur.export.root }

func (c *call3) lookup() status {
	name, st := c.name(ok)
	n := c.cur
	switch {
	case st != ok:
	case name == ".", name == ".." && c.atTop():
		_, st = c.directory()
	case name == "..":
		n, st = c.parent()
	default:
		n, st = c.child(name)
	}
	if st != ok {
		return st
	}
	c.w.Opaque(c.s.handle(&n))
	c.putPresent(&n)
	c.unchanged()
	return ok
}

func (c *call3) readLink() status {
	target, st := c.target()
	c.unchanged()
	c.w.Text(target)
	return st
}

// readDir implements READDIR and READDIRPLUS. Positions stay what they are, so they need no verifier.
func (c *call3) readDir(plus bool) status {
	cookie := c.r.Uint64()
	c.r.Fixed(verifierBytes)
	if plus {
		c.r.Uint32() // a hint for names alone
	}
	most := int(min(c.r.Uint32(), c.ioMax()))
	dir, st := c.listable()
	if st = c.valid(st); st != ok {
		return st
	}
	if !c.call.Reserve(c.ctx, most) {
		return errDelay
	}
	searchable := plus && c.may(&dir, mayExec, false) == ok
	start := c.w.Len()
	c.unchanged()
	c.w.Fixed(make([]byte, verifierBytes))
	first, full := c.w.Len(), false
	// add writes an entry if it fits together with the two numbers that end the list.
	add := func(cookie uint64, name string, n *node, a *ashlar.Attr) status {
		at := c.w.Len()
		c.w.Bool(true)
		c.w.Uint64(cmp.Or(n, &c.cur).fileID(a.Inode))
		c.w.Text(name)
		c.w.Uint64(cookie)
		if shown := searchable && n != nil; plus {
			c.putPostOp(n, a, shown)
			if c.w.Bool(shown); shown {
				c.w.Opaque(c.s.handle(n))
			}
		}
		if full = c.w.Len()+8-start > most; full {
			c.w.Truncate(at)
		}
		return ok
	}
	switch st = c.listDots(cookie, &full, add); {
	case st != ok || full:
	case c.cur.above != nil:
		st = c.listAbove(cookie, &full, add)
	default:
		st = c.listIn(cookie, most, &full, add)
	}
	if full && c.w.Len() == first {
		return errTooSmall
	}
	c.w.Bool(false)
	c.w.Bool(!full)
	return st
}

// listDots lists "." and "..", which have the positions before firstCookie. Whether ".." is within the export is
// left to LOOKUP, so it has no node.
func (c *call3) listDots(cookie uint64, full *bool, add func(uint64, string, *node, *ashlar.Attr) status) status {
	a := c.subject.was
	if cookie == 0 {
		add(1, ".", &c.cur, &a)
	}
	if cookie > 1 || *full {
		return ok
	}
	if !c.atTop() {
		var err error
		if a, err = c.cur.export.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, ".."); err != nil {
			return c.statusOf(err)
		}
	}
	return add(2, "..", nil, &a)
}

func (c *call3) create() (st status) {
	name, named := c.name(errExist)
	o := creation{name: name, create: true, how: c.r.Uint32()}
	switch o.how {
	case createUnchecked, createGuarded:
		o.set, st = c.readChange()
	case createExclusive:
		o.readVerifier(c.r)
	default:
		c.r.Fail()
	}
	if st = c.valid(named, st, c.nameable()); st != ok {
		return st
	}
	made, _, st := c.findOrCreate(&o)
	if st != ok {
		return st
	}
	if made {
		return c.made()
	}
	switch a, st := c.attr(&c.cur); {
	case st != ok:
		return st
	case a.Type != ashlar.TypeFile:
		return errExist
	case o.empties():
		if st := c.change(&change{SetAttr: wire.SetAttr{Valid: wire.SetSize}}, nil); st != ok {
			return st
		}
	}
	return c.made()
}

// made answers that the current file was.
func (c *call3) made() status {
	c.w.Bool(true)
	c.w.Opaque(c.s.handle(&c.cur))
	c.putPresent(&c.cur)
	c.changed()
	return ok
}

func (c *call3) mkdir() status {
	name, named := c.name(errExist)
	return c.make(ashlar.TypeDir, name, named)
}

func (c *call3) symlink() status {
	name, named := c.name(errExist)
	return c.make(ashlar.TypeSymlink, name, named)
}

func (c *call3) mknod() status {
	name, named := c.name(errExist)
	kind := c.r.Uint32()
	for _, t := range []ashlar.FileType{ashlar.TypeBlock, ashlar.TypeChar, ashlar.TypeSocket, ashlar.TypeFIFO} {
		if types[t] == kind {
			return c.make(t, name, named)
		}
	}
	return errBadType
}

// make reads the attributes of what is to be made and what follows them for its type, and makes it.
func (c *call3) make(t ashlar.FileType, name string, named status) status {
	m := &wire.Make{Type: t, Name: name, Exclusive: true}
	set, st := c.readChange()
	switch t {
	case ashlar.TypeSymlink:
		m.Target = string(c.r.Opaque(messageMax))
	case ashlar.TypeBlock, ashlar.TypeChar:
		m.Rdev = uint32(unix.Mkdev(c.r.Uint32(), c.r.Uint32()))
	}
	if st = c.valid(named, st); st != ok {
		return st
	}
	if c.cur, st = c.makeName(m, &set); st != ok {
		return st
	}
	set.Valid &^= wire.SetSize // it has none
	c.rest(&set)
	return c.made()
}

// remove implements REMOVE and RMDIR.
func (c *call3) remove(dir bool) status {
	name, st := c.name(errInval)
	if st == ok {
		st = c.removeName(name, dir)
	}
	if st == ok {
		c.changed()
	}
	return st
}

func (c *call3) rename() status {
	from, named := c.name(errInval)
	found := c.readOther()
	to, st := c.name(errInval)
	if st = c.valid(named, found, st); st == ok {
		st = c.moveName(c.subject.node, from, to)
	}
	if st == ok {
		c.renamed()
	}
	return st
}

func (c *call3) renamed() {
	c.changed()
	c.putChange(&c.other)
}

func (c *call3) link() status {
	found := c.readOther()
	name, st := c.name(errExist)
	if st = c.valid(found, st); st == ok {
		st = c.addName(c.subject.node, name)
	}
	if st == ok {
		c.linked()
	}
	return st
}

func (c *call3) linked() {
	c.putPresent(&c.subject.node)
	c.putChange(&c.other)
}
