package nfs

import (
	"math"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// time3 returns the time nearest to ns that an nfstime3 can say: one from 1970 to 2106.
func time3(ns int64) int64 { return min(max(ns, 0), math.MaxUint32*int64(time.Second)) }

func putTime3(w *xdr.Writer, ns int64) {
	w.Uint32(uint32(time3(ns) / int64(time.Second)))
	w.Uint32(uint32(time3(ns) % int64(time.Second)))
}

func readTime3(r *xdr.Reader) (ns int64, valid bool) {
	sec, ns := int64(r.Uint32()), int64(r.Uint32())
	return sec*int64(time.Second) + ns, ns < int64(time.Second)
}

// putAttrs writes a fattr3.
func (c *call3) putAttrs(n *node, a *ashlar.Attr) {
	w := c.w
	w.Uint32(types[a.Type])
	w.Uint32(uint32(a.Mode))
	w.Uint32(a.Nlink)
	w.Uint32(a.UID)
	w.Uint32(a.GID)
	w.Uint64(a.Size)
	w.Uint64(a.Blocks * 512)
	w.Uint32(unix.Major(uint64(a.Rdev)))
	w.Uint32(unix.Minor(uint64(a.Rdev)))
	if n.above != nil {
		w.Uint64(0)
	} else {
		w.Uint64(c.s.fsid ^ uint64(n.export.volume)<<1)
	}
	w.Uint64(n.fileID(a.Inode))
	putTime3(w, a.Atime)
	putTime3(w, a.Mtime)
	putTime3(w, a.Ctime)
}

// putPostOp writes a post_op_attr.
func (c *call3) putPostOp(n *node, a *ashlar.Attr, known bool) {
	if c.w.Bool(known); known {
		c.putAttrs(n, a)
	}
}

// putPresent writes the attributes that a file has now, if they can be had.
func (c *call3) putPresent(n *node) {
	a, st := c.attr(n)
	c.putPostOp(n, &a, st == ok)
}

// putChange writes a wcc_data. A client that knows the attributes from before keeps its cache, so those are left out
// if anybody else has changed the file meanwhile.
func (c *call3) putChange(s *seen) {
	a, st := c.attr(&s.node)
	atomic := st == ok && alone(&s.watch, &s.was, &a)
	if c.w.Bool(atomic); atomic {
		c.w.Uint64(s.was.Size)
		putTime3(c.w, s.was.Mtime)
		putTime3(c.w, s.was.Ctime)
	}
	c.putPostOp(&s.node, &a, st == ok)
}

// unchanged and changed write what most answers tell of the file that their call is about.
func (c *call3) unchanged() { c.putPostOp(&c.subject.node, &c.subject.was, !c.subject.none()) }
func (c *call3) changed()   { c.putChange(&c.subject) }

// How a time is set, as the RFC numbers it.
const timeKept, timeOfServer, timeOfClient = 0, 1, 2

// readChange reads a sattr3.
func (c *call3) readChange() (m change, st status) {
	r := c.r
	if r.Bool() {
		m.Valid, m.Mode = m.Valid|wire.SetMode, uint16(r.Uint32()&ashlar.ModeMask)
	}
	id := func(bit uint32) (id uint32) {
		if !r.Bool() {
			return 0
		}
		if id = r.Uint32(); id != math.MaxUint32 { // which is none, as to chown(2)
			m.Valid |= bit
		}
		return id
	}
	m.UID, m.GID = id(wire.SetUID), id(wire.SetGID)
	if r.Bool() {
		m.Valid, m.Size = m.Valid|wire.SetSize, r.Uint64()
	}
	when := func(now, given uint32) int64 {
		switch r.Uint32() {
		case timeKept:
		case timeOfServer:
			m.Valid |= now
		case timeOfClient:
			ns, valid := readTime3(r)
			if m.Valid |= given; !valid {
				st = errInval
			}
			return ns
		default:
			r.Fail()
		}
		return 0
	}
	m.Atime, m.Mtime = when(wire.SetAtimeNow, wire.SetAtime), when(wire.SetMtimeNow, wire.SetMtime)
	if m.Size > ashlar.FileSizeMax {
		st = errFBig
	}
	return m, st
}

func (c *call3) getAttr() status {
	c.putAttrs(&c.cur, &c.subject.was)
	return ok
}

func (c *call3) setAttr() status {
	m, st := c.readChange()
	if c.r.Bool() {
		if ctime, _ := readTime3(c.r); ctime != time3(c.subject.was.Ctime) && !c.begun() {
			st = errNotSync
		}
	}
	if st = c.valid(st); st != ok {
		return st
	}
	if st := c.change(&m, c.file); st != ok {
		return st
	}
	c.changed()
	return ok
}

func (c *call3) access() status {
	_, granted, st := c.granted(&c.subject.was, c.r.Uint32()&^accessXattrs)
	c.unchanged()
	c.w.Uint32(granted)
	return st
}

func (c *call3) fsStat() (st status) {
	var s space
	if c.cur.export != nil {
		s, st = c.space(&c.cur)
	}
	c.unchanged()
	for _, n := range []uint64{s.total, s.free, s.available, s.files, s.filesFree, s.filesFree} {
		c.w.Uint64(n)
	}
	c.w.Uint32(0) // seconds for which that stays so
	return st
}

func (c *call3) fsInfo() status {
	const links, symlinks, homogeneous, canSetTime = 0x01, 0x02, 0x08, 0x10
	c.unchanged()
	for range 2 { // of READ and of WRITE: the most, the best, and what it should be a multiple of
		c.w.Uint32(c.ioMax())
		c.w.Uint32(c.ioMax())
		c.w.Uint32(ashlar.BlockSize)
	}
	c.w.Uint32(c.ioMax()) // of READDIR
	c.w.Uint64(ashlar.FileSizeMax)
	putTime3(c.w, 1)
	c.w.Uint32(links | symlinks | homogeneous | canSetTime)
	return ok
}

func (c *call3) pathConf() status {
	c.unchanged()
	c.w.Uint32(ashlar.LinkMax)
	c.w.Uint32(ashlar.NameMax)
	c.w.Bool(true)  // a longer name is refused
	c.w.Bool(true)  // only root gives files away
	c.w.Bool(false) // case is not ignored
	c.w.Bool(true)  // and it is kept
	return ok
}
