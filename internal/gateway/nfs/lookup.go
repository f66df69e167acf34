package nfs

import (
	"bytes"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// How calls of every version find and list names.

// nameOf checks a name that is to be one in a directory.
func nameOf(b []byte) (string, status) {
	switch {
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

// child returns what has a name in the current directory.
func (c *request) child(name string) (node, status) {
	if c.cur.barred { // it does not even tell which names it has
		if next := c.mounted(name); next != nil && (c.lets(next) || c.leads(next)) {
			return c.enter(next)
		}
		return c.cur, errWrongSec
	}
	if _, st := c.directory(); st != ok {
		return node{}, st
	}
	if p := c.cur.above; p != nil {
		next := p.children[name]
		if next == nil {
			return node{}, errNoEnt
		}
		return c.enter(next)
	}
	next := c.mounted(name)
	if c.covers(next, name) {
		return c.enter(next)
	}
	a, err := c.cur.export.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, name)
	if errors.Is(err, ashlar.NotExist) && next != nil && c.leads(next) {
		return c.enter(next)
	}
	if err != nil {
		return node{}, c.statusOf(err)
	}
	return c.entry(name, a.Inode, a.Gen)
}

// mounted returns what clients mount below the current directory, which is one of an export, by a name in it:
// an export, or what leads to some. It is nil if that is nothing.
func (c *request) mounted(name string) *above {
	if x := c.cur.export; c.cur.ino == x.root {
		return x.at.children[name]
	}
	return nil
}

// parent returns the directory that the current one is in. From the root of an export it leads to where that is
// mounted.
func (c *request) parent() (node, status) {
	if !c.cur.barred {
		if _, st := c.directory(); st != ok {
			return node{}, st
		}
	} else if c.cur.ino != c.cur.export.root {
		return c.cur, errWrongSec
	}
	p := c.cur.above
	if p == nil && c.cur.ino == c.cur.export.root {
		p = c.cur.export.at
	}
	if p != nil {
		if p.up == nil {
			return node{}, errNoEnt
		}
		return c.enter(p.up)
	}
	x := c.cur.export
	a, err := x.fs.Lookup(c.ctx, c.cur.checked(), c.cur.ino, "..")
	if err == nil { // a mount may have moved the directory out of the export
		err = x.checkInside(c.ctx, a.Inode)
	}
	if err != nil {
		return node{}, c.statusOf(err)
	}
	if c.cur.ino == c.cur.origin { // it leaves an export that was removed
		return c.within(x, x.root, a.Inode, a.Gen)
	}
	return c.inside(&c.cur, a.Inode, a.Gen)
}

// names of a directory are numbered from here on: clients keep those before for themselves.
const firstCookie = 3

// entryMin is about the least that a name takes in an answer, in bytes.
const entryMin = 64

// listable returns the attributes of the current directory, which the client must be allowed to list.
func (c *request) listable() (ashlar.Attr, status) {
	a, st := c.attr(&c.cur)
	switch {
	case st != ok:
		return a, st
	case a.Type != ashlar.TypeDir:
		return a, errNotDir
	}
	return a, c.may(&a, mayRead, false)
}

// listAbove lists what leads to exports that the client may use.
func (c *request) listAbove(cookie uint64, full *bool, add func(uint64, string, *node, *ashlar.Attr) status) status {
	for i, name := range c.cur.above.names() {
		at := uint64(i) + firstCookie
		if at <= cookie {
			continue
		}
		n, st := c.enter(c.cur.above.children[name])
		if st == errDelay {
			return st
		} else if st != ok && st != errWrongSec {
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
			if unlisted, err := fs.Unlisted(c.ctx, c.cur.ino, e); err != nil {
				return c.statusOf(err)
			} else if unlisted {
				continue
			}
			n, st := c.entry(e.Name, e.Inode, e.Attr.Gen)
			if p := c.mounted(e.Name); c.covers(p, e.Name) {
				if n, st = c.enter(p); st == ok || st == errWrongSec {
					e.Attr, st = c.attr(&n)
				}
			} else {
				fs.Shown(&e.Attr)
			}
			if (n.barred || n.none()) && st == errAccess {
				continue
			} else if st != ok && st != errWrongSec {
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

// target returns where the current file, a symbolic link, leads.
func (c *request) target() (string, status) {
	a, st := c.attr(&c.cur)
	if st != ok {
		return "", st
	}
	if a.Type != ashlar.TypeSymlink {
		return "", errWrongType
	}
	target, err := c.cur.export.fs.Readlink(c.ctx, c.cur.checked(), c.cur.ino)
	return target, c.statusOf(err)
}
