package nfs

import (
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// Extended attributes (RFC 8276): of those that there are clients see what begins with "user.", and
// leave that out.
const userXattrs = "user."

// xattrName reads a name.
func (c *compound) xattrName() (string, status) {
	b := c.r.Opaque(messageMax)
	switch {
	case c.r.Err() != nil:
		return "", errBadXDR
	case len(b) == 0 || slices.Contains(b, 0):
		return "", errInval
	case len(userXattrs)+len(b) > ashlar.XattrNameMax:
		return "", errNameTooLong
	}
	return userXattrs + string(b), ok
}

// xattrsOf tells whether the client may read, or write, those of the current file.
func (c *compound) xattrsOf(mask uint16) status {
	a, st := c.attr(&c.cur)
	if st == ok {
		st = c.may(&a, mask, false)
	}
	if st == ok && c.cur.above != nil {
		st = errNoXattr
	}
	return st
}

func (c *compound) getXattr() status {
	name, st := c.xattrName()
	if st == ok {
		st = c.xattrsOf(mayRead)
	}
	if st != ok {
		return st
	}
	v, err := c.cur.export.fs.GetXattr(c.ctx, c.cur.checked(), c.cur.ino, name)
	if err == nil {
		c.w.Opaque(v)
	}
	return c.statusOf(err)
}

func (c *compound) setXattr() status {
	how := c.r.Uint32() // as setxattr(2) numbers it
	name, st := c.xattrName()
	value := c.r.Opaque(messageMax)
	switch {
	case c.r.Err() != nil || how > 2:
		return errBadXDR
	case st != ok:
		return st
	case len(value) > ashlar.XattrValueMax:
		return errXattrTooBig
	}
	return c.changeXattr(func() error {
		return c.cur.export.fs.SetXattr(c.ctx, c.cur.cred, c.cur.ino, name, value, how)
	})
}

func (c *compound) removeXattr() status {
	name, st := c.xattrName()
	if st != ok {
		return st
	}
	return c.changeXattr(func() error { return c.cur.export.fs.RemoveXattr(c.ctx, c.cur.cred, c.cur.ino, name) })
}

func (c *compound) changeXattr(do func() error) status {
	if st := c.xattrsOf(mayWrite); st != ok {
		return st
	}
	told, st := c.changing(&c.cur)
	if st != ok {
		return st
	}
	if st = c.once(stepXattr, func() status { return c.statusOf(do()) }); st == ok {
		told()
	}
	return st
}

func (c *compound) listXattrs() status {
	cookie, most := c.r.Uint64(), int(min(c.r.Uint32(), ioMax))
	if c.r.Err() != nil {
		return errBadXDR
	}
	var all []string
	switch st := c.xattrsOf(mayRead); st {
	case errNoXattr: // what leads to exports has none
	case ok:
		var err error
		if all, err = c.cur.export.fs.ListXattr(c.ctx, c.cur.checked(), c.cur.ino); err != nil {
			return c.statusOf(err)
		}
	default:
		return st
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !strings.HasPrefix(s, userXattrs) })
	slices.Sort(all)
	if cookie > uint64(len(all)) {
		return errBadCookie
	}
	const around = 16 // the cookie, how many there are, and whether those are all
	var names xdr.Writer
	n := 0
	for _, s := range all[cookie:] {
		at := names.Len()
		if names.Text(strings.TrimPrefix(s, userXattrs)); names.Len()+around > most {
			names.Truncate(at)
			break
		}
		n++
	}
	if most < around || n == 0 && cookie < uint64(len(all)) {
		return errTooSmall
	}
	c.w.Uint64(cookie + uint64(n))
	c.w.Uint32(uint32(n))
	c.w.Raw(names.Bytes())
	c.w.Bool(cookie+uint64(n) == uint64(len(all)))
	return ok
}
