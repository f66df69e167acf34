package nfs

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// file returns the current file, open. done must be called.
func (c *call3) file(write bool) (h *file.Handle, done func(), st status) {
	switch {
	case c.r.Err() != nil:
		return nil, nil, errBadXDR
	case c.subject.was.Type == ashlar.TypeSymlink:
		return nil, nil, errInval
	}
	return c.fileOnce(write)
}

func (c *call3) read() status {
	off, n := c.r.Uint64(), int(min(c.r.Uint32(), c.ioMax()))
	if !c.call.Reserve(c.ctx, n) {
		return errDelay
	}
	h, done, st := c.file(false)
	if st != ok {
		return st
	}
	defer done()
	c.accessed(&c.subject.was) // the attributes stand before the data, and are to tell of this read
	c.cur.export.fs.Shown(&c.subject.was)
	c.unchanged()
	at := c.w.Len()
	c.w.Uint32(0)
	n, st = c.readData(h, off, n)
	c.w.SetUint32(at, uint32(n))
	return st
}

func (c *call3) write() status {
	off, n, stable := c.r.Uint64(), c.r.Uint32(), c.r.Uint32()
	data := c.r.Opaque(messageMax)
	if stable > fileSync || uint64(n) > uint64(len(data)) {
		c.r.Fail()
	}
	h, done, st := c.file(true)
	if st != ok {
		return st
	}
	defer done()
	return c.written(func() status { return c.writeData(h, off, stable, data[:n]) })
}

func (c *call3) commit() status {
	c.r.Uint64() // all of the file is
	c.r.Uint32()
	if c.subject.was.Type != ashlar.TypeFile {
		return errInval
	}
	h, done, st := c.opened(false)
	if st != ok {
		return st
	}
	defer done()
	return c.written(func() status { return c.commitData(h) })
}

// written puts the attributes that the file has after do before what that answers. Those from before are left out:
// nothing tells whether others have written meanwhile.
func (c *call3) written(do func() status) status {
	at := c.w.Len()
	if st := do(); st != ok {
		return st
	}
	answer := append(make([]byte, 0, 16), c.w.Bytes()[at:]...)
	c.w.Truncate(at)
	c.w.Bool(false)
	c.putPresent(&c.cur)
	c.w.Raw(answer)
	return ok
}
