package nfs

import (
	"cmp"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/ace"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// change is attributes that a client sets.
type change struct {
	wire.SetAttr
	which bitmap
	umask uint16
	keep  uint16 // the bits of the mode that stay as they are
	acl   ace.List
}

// readChange reads attributes that are to be set.
func (c *compound) readChange() (m change, st status) {
	which, more := readBitmap(c.r)
	r := xdr.NewReader(c.r.Opaque(messageMax))
	switch read, set := c.supported(); {
	case c.r.Err() != nil:
		return m, errBadXDR
	case which.and(read.without(set)) != (bitmap{}):
		return m, errInval
	case more || which.without(set) != (bitmap{}):
		return m, errAttrNotSupp
	}
	m.which = which.without(bitsOf(attrCreated))
	which.each(func(i int) { st = cmp.Or(st, m.read(&c.request, &r, i)) })
	if r.Err() != nil || len(r.Left()) > 0 {
		return m, errBadXDR
	}
	return m, st
}

// readInitial reads the attributes of a new file.
func (c *compound) readInitial() (m change, st status) {
	if m, st = c.readChange(); st == ok && m.which.and(delegatedTimes) != (bitmap{}) {
		st = errInval
	}
	return m, st
}

// read reads one attribute.
func (m *change) read(c *request, r *xdr.Reader, i int) (st status) {
	switch i {
	case attrSize:
		if m.Valid, m.Size = m.Valid|wire.SetSize, r.Uint64(); m.Size > ashlar.FileSizeMax {
			st = errFBig
		}
	case attrACL:
		m.acl, st = c.readACL(r)
	case attrMode, attrModeMask, attrModeUmask:
		if m.Valid&wire.SetMode != 0 { // one of them at most (RFC 8881, 6.2.5; RFC 8275)
			st = errInval
		}
		m.Valid, m.Mode = m.Valid|wire.SetMode, uint16(r.Uint32()&ashlar.ModeMask)
		switch i {
		case attrModeMask:
			m.keep = uint16(^r.Uint32() & ashlar.ModeMask)
			m.Mode &^= m.keep
		case attrModeUmask:
			m.umask = uint16(r.Uint32() & ashlar.ModePerm)
		}
	case attrOwner:
		m.Valid |= wire.SetUID
		m.UID, st = c.readID(r, false)
	case attrGroup:
		m.Valid |= wire.SetGID
		m.GID, st = c.readID(r, true)
	case attrSetAccessed:
		m.Atime, st = m.readSetTime(r, wire.SetAtime, wire.SetAtimeNow)
	case attrSetModified:
		m.Mtime, st = m.readSetTime(r, wire.SetMtime, wire.SetMtimeNow)
	case attrDelegatedAccess:
		m.Atime, st = readTime(r)
	case attrDelegatedModify:
		m.Mtime, st = readTime(r)
	case attrCreated:
		// macOS sets it, with the mode and the other times, at every server that tells it (nfs_vattr_set_bitmap).
		// It stays as it is, and the answer says so.
		_, st = readTime(r)
	}
	return st
}

// readID reads a user or a group.
func (c *request) readID(r *xdr.Reader, group bool) (uint32, status) {
	name := r.Opaque(opaqueMax)
	if len(name) == 0 {
		return 0, errInval
	}
	return c.ownerID(string(name), group)
}

// readSetTime reads a time that is given, or that it is to be now.
func (m *change) readSetTime(r *xdr.Reader, given, now uint32) (int64, status) {
	if !r.Bool() {
		m.Valid |= now
		return 0, ok
	}
	m.Valid |= given
	return readTime(r)
}

// readTime reads a time: one beyond what nanoseconds can say is the nearest that they can.
func readTime(r *xdr.Reader) (int64, status) {
	const last = math.MaxInt64 / int64(time.Second)
	sec, ns := int64(r.Uint64()), int64(r.Uint32())
	switch {
	case ns >= int64(time.Second):
		return 0, errInval
	case sec >= last || sec <= -last:
		return min(max(sec, -last), last) * int64(time.Second), ok
	}
	return sec*int64(time.Second) + ns, ok
}

func (c *compound) setAttr() status {
	id := readStateID(c.r)
	m, st := c.readChange()
	if c.r.Err() != nil {
		return errBadXDR
	}
	if st != ok {
		return st
	}
	if m.which.has(attrModeUmask) {
		return errInval // it is for what is made
	}
	switch id = c.actual(id); {
	case m.which.and(delegatedTimes) != (bitmap{}):
		st = c.setDelegatedTimes(id, &m)
	case id == anonymous || id == bypass:
		st = c.change(&m, nil)
	default:
		st = c.change(&m, func(write bool) (*file.Handle, func(), status) { return c.file(id, write) })
	}
	if st == ok {
		m.which.write(c.w)
	}
	return st
}

// opener returns the current file, open, if the client may have it so. done must be called.
type opener func(write bool) (h *file.Handle, done func(), st status)

// change sets attributes of the current file. Whoever gets it for writing from open, if that is not nil, may change
// its size.
func (c *request) change(m *change, open opener) status {
	a, st := c.attr(&c.cur)
	if st == ok {
		st = c.changeable()
	}
	if st != ok {
		return st
	}
	if m.which.has(attrACL) {
		return c.changeWithACL(m, &a, open)
	}
	return c.changeInode(m, &a, open)
}

// changeInode is change of all but the access control list of a file that has the attributes a.
func (c *request) changeInode(m *change, a *ashlar.Attr, open opener) status {
	m.Mode |= a.Mode & m.keep
	if m.Valid&(wire.SetAtime|wire.SetAtimeNow) != 0 {
		c.cur.export.fs.Unread(c.cur.ino)
	}
	if m.Valid&wire.SetSize != 0 {
		if a.Type == ashlar.TypeDir {
			return errIsDir
		} else if a.Type != ashlar.TypeFile {
			return errInval
		}
		// A resumed call skips the checks. If they failed, the client would repeat a truncation that has taken effect.
		_, resized := c.done(stepSize)
		_, set := c.done(stepAttrs)
		switch {
		case resized || set:
		case open == nil:
			if st := c.undenied(wire.ShareWrite); st != ok {
				return st
			}
		default:
			_, done, st := open(true)
			if st != ok {
				return st
			}
			defer done()
		}
		if open != nil {
			if st := c.resize(m.Size); st != ok {
				return st
			}
			m.Valid &^= wire.SetSize | wire.SetMtimeNow // which a new size does
		}
	}
	if m.Valid == 0 {
		return ok
	}
	return c.setOnce(stepAttrs, c.cur.cred, &m.SetAttr)
}

// resize sets the size of the current file, which the client has open for writing.
func (c *request) resize(size uint64) status {
	cred := c.cur.checked()
	if c.cur.squashed {
		a, st := c.attr(&c.cur)
		if st != ok {
			return st
		}
		// The masters check it themselves, but for an owner whom only the mode is against: he may have made the file so.
		cred.Checked = a.UID == cred.UID && a.Mode&0o200 == 0
	}
	return c.setOnce(stepSize, cred, &wire.SetAttr{Valid: wire.SetSize, Size: size})
}
