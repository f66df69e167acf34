package nfs

import (
	"github.com/ashlarfs/ashlar"
)

// Permissions as access(2) numbers them.
const (
	mayExec  = 1
	mayWrite = 2
	mayRead  = 4
)

// What ACCESS asks for, as the RFC numbers it.
const (
	accessRead    = 0x01
	accessLookup  = 0x02
	accessModify  = 0x04
	accessExtend  = 0x08
	accessDelete  = 0x10
	accessExecute = 0x20
	// Of extended attributes.
	accessReadXattrs  = 0x40
	accessWriteXattrs = 0x80
	accessListXattrs  = 0x100
	accessXattrs      = accessReadXattrs | accessWriteXattrs | accessListXattrs
)

// What is read is looked at here, under leases, so that permission to read it is checked here, too, as
// the kernel does for a mount. Whatever changes something goes to the masters, who check it.

// may checks what the client may do with the current file, given its attributes. The owner of a file that
// a client has opened already may read and write it whatever its mode has become since.
func (c *request) may(a *ashlar.Attr, mask uint16, owner bool) status {
	n := &c.cur
	switch {
	case mask&mayWrite != 0 && (n.above != nil || n.readOnly):
		return errROFS
	case n.above != nil:
		return ok
	}
	cred := &n.cred
	if cred.UID == 0 {
		if mask&mayExec != 0 && a.Type != ashlar.TypeDir && a.Mode&0o111 == 0 {
			return errAccess
		}
		return ok
	}
	if owner && cred.UID == a.UID {
		return ok
	}
	if a.Flags&ashlar.HasACL != 0 && cred.UID != a.UID {
		return c.statusOf(n.export.fs.Access(c.ctx, *cred, n.ino, uint8(mask)))
	}
	bits := a.Mode
	switch {
	case cred.UID == a.UID:
		bits >>= 6
	case cred.Has(a.GID):
		bits >>= 3
	}
	if bits&mask != mask {
		return errAccess
	}
	return ok
}

func (c *compound) access() status {
	want := c.r.Uint32()
	if c.r.Err() != nil {
		return errBadXDR
	}
	a, st := c.attr(&c.cur)
	if st != ok {
		return st
	}
	if c.minor < 2 {
		want &^= accessXattrs
	}
	there, granted, st := c.granted(&a, want)
	c.w.Uint32(there)
	c.w.Uint32(granted)
	return st
}

// granted returns what of that which ACCESS asks for there is of the current file, and what of it the client may.
func (c *request) granted(a *ashlar.Attr, want uint32) (there, granted uint32, st status) {
	there = accessRead | accessModify | accessExtend | accessExecute
	if a.Type == ashlar.TypeDir {
		there = accessRead | accessLookup | accessModify | accessExtend | accessDelete
	}
	if a.Type == ashlar.TypeFile || a.Type == ashlar.TypeDir {
		there |= accessXattrs
	}
	there &= want
	for _, p := range []struct {
		bits uint32
		mask uint16
	}{{accessRead | accessReadXattrs | accessListXattrs, mayRead}, {accessModify | accessExtend | accessDelete | accessWriteXattrs, mayWrite}, {accessLookup | accessExecute, mayExec}} {
		if there&p.bits == 0 {
			continue
		}
		switch st := c.may(a, p.mask, false); st {
		case ok:
			granted |= there & p.bits
		case errAccess, errPerm, errROFS:
		default:
			return 0, 0, st
		}
	}
	if ofNames := uint32(accessModify | accessExtend | accessDelete); a.Type == ashlar.TypeDir && granted&ofNames != 0 && granted&accessLookup == 0 && c.may(a, mayExec, false) == errAccess {
		granted &^= ofNames // who can not look a name up can not change it
	}
	return there, granted, ok
}

// changeable tells whether the client may change anything where the current file is.
func (c *request) changeable() status {
	if c.cur.above != nil || c.cur.readOnly {
		return errROFS
	}
	return ok
}

// regular returns the attributes of the current file, which must be a regular one.
func (c *request) regular() (ashlar.Attr, status) {
	a, st := c.attr(&c.cur)
	switch {
	case st != ok:
	case a.Type == ashlar.TypeDir:
		st = errIsDir
	case a.Type == ashlar.TypeSymlink:
		st = errSymlink
	case a.Type != ashlar.TypeFile:
		st = errWrongType
	}
	return a, st
}

// ordinary is regular as the operations of RFC 7862 have it that change data: they do not tell other types apart.
func (c *request) ordinary(n *node) (ashlar.Attr, status) {
	a, st := c.attr(n)
	if st == ok && a.Type != ashlar.TypeFile {
		st = errWrongType
	}
	return a, st
}
