package nfs

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// How durable a WRITE is to be, as the RFC numbers it.
const (
	unstable = 0
	dataSync = 1
	fileSync = 2
	// aroundData is the size of a READ reply without its data, in bytes.
	aroundData = 12
)

func (c *compound) read() status {
	id, off, n := readStateID(c.r), c.r.Uint64(), int(min(c.r.Uint32(), ioMax))
	if c.r.Err() != nil {
		return errBadXDR
	}
	n = max(min(n, int(c.session.answerMax)-c.w.Len()-aroundData), 0)
	if !c.call.Reserve(c.ctx, n) {
		return errDelay
	}
	h, done, st := c.file(id, false)
	if st != ok {
		return st
	}
	defer done()
	_, st = c.readData(h, off, n)
	return st
}

// readData answers whether the file ends within n bytes from off, and those: they are read to where they are sent
// from. It returns how many there were.
func (c *request) readData(h *file.Handle, off uint64, n int) (int, status) {
	if off > ashlar.FileSizeMax {
		off, n = ashlar.FileSizeMax, 0
	}
	at := c.w.Len()
	c.w.Bool(false)
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(c.record.Staying(), cancel)() // the next owner would wait for it
	got := 0
	err := c.w.Fill(n, func(p []byte) (_ int, err error) {
		got, err = h.ReadAt(ctx, p, off)
		return got, err
	})
	c.does(meter.Read, got)
	if err != nil {
		c.unsure = c.unsure || ctx.Err() != nil
		return 0, c.statusOf(err)
	}
	a := h.Attr()
	if off+uint64(got) >= a.Size {
		c.w.SetUint32(at, 1)
	}
	c.accessed(&a)
	return got, ok
}

// accessAge is how old an access time becomes before a read changes it in any case, as with relatime of
// mount(8).
const accessAge = 24 * time.Hour

func (c *request) accessed(a *ashlar.Attr) {
	fs := c.cur.export.fs
	fs.Shown(a)
	if !c.cur.readOnly && (a.Atime <= a.Mtime || a.Atime <= a.Ctime || time.Since(time.Unix(0, a.Atime)) >= accessAge) {
		fs.Accessed(a)
	}
}

func (c *compound) write() status {
	id, off, stable := readStateID(c.r), c.r.Uint64(), c.r.Uint32()
	data := c.r.Opaque(messageMax)
	if c.r.Err() != nil || stable > fileSync {
		return errBadXDR
	}
	if c.cur.none() {
		return errNoFileHandle
	}
	if st := c.changeable(); st != ok {
		return st
	}
	h, done, st := c.file(id, true)
	if st != ok {
		return st
	}
	defer done()
	return c.writeData(h, off, stable, data)
}

// writeData writes, and answers how much, how durable that is, and the verifier.
func (c *request) writeData(h *file.Handle, off uint64, stable uint32, data []byte) status {
	if off > ashlar.FileSizeMax || off == ashlar.FileSizeMax && len(data) > 0 {
		return errFBig
	}
	data = data[:min(uint64(len(data)), ashlar.FileSizeMax-off)]
	verifier, told := c.record.Verifier(h), h.ReportedErrors() // before: if the session ends meanwhile, the client is to send it again
	writable, err := h.FitQuota(c.ctx, off, uint64(len(data)))
	if errors.Is(err, ashlar.Quota) { // nothing was written, so the verifier stays
		return errDQuot
	} else if err != nil {
		return c.statusOf(err)
	}
	data = data[:writable]
	c.does(meter.Write, len(data))
	if writable > 0 { // to write nothing changes nothing
		if err := h.DropPrivileges(c.ctx, c.cur.cred, off, writable); err != nil {
			return c.statusOf(err)
		}
	}
	if err := h.WriteAt(c.ctx, data, off); err != nil {
		return c.statusOf(err)
	}
	if stable != unstable {
		if err := h.Sync(c.ctx, stable == dataSync); err != nil {
			return c.statusOf(err)
		}
		if h.ReportedErrors() != told { // another call has heard of a failure, which may be this one's
			return errDelay
		}
	}
	c.w.Uint32(uint32(len(data)))
	c.w.Uint32(stable)
	c.w.Fixed(verifier[:])
	return ok
}

// commit implements COMMIT: what was written is durable, or the client learns by the verifier that it is to
// write it again.
func (c *compound) commit() status {
	c.r.Uint64() // all of the file is
	c.r.Uint32()
	if c.r.Err() != nil {
		return errBadXDR
	}
	if _, st := c.regular(); st != ok {
		return st
	}
	h, done, st := c.opened(false)
	if st != ok {
		return st
	}
	defer done()
	return c.commitData(h)
}

// commitData makes what was written durable, and answers the verifier.
func (c *request) commitData(h *file.Handle) status {
	c.does(meter.Sync, 0)
	for {
		err := h.Sync(c.ctx, false)
		if errors.Is(err, metacache.ErrSessionExpired) && c.ctx.Err() == nil { // told once
			continue
		}
		if err != nil {
			return c.statusOf(err)
		}
		verifier := c.record.Verifier(h) // after: another call may have heard of a failure meanwhile
		c.w.Fixed(verifier[:])
		return ok
	}
}

// changeRange reads a state id and a range, and calls do for the file.
func (c *compound) changeRange(do func(h *file.Handle, off, n uint64) error) status {
	id, off, n := readStateID(c.r), c.r.Uint64(), c.r.Uint64()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case c.cur.none():
		return errNoFileHandle
	case n == 0:
		return errInval
	case off > ashlar.FileSizeMax:
		return errFBig
	}
	if _, st := c.ordinary(&c.cur); st != ok {
		return st
	}
	if st := c.changeable(); st != ok {
		return st
	}
	h, done, st := c.file(id, true)
	if st != ok {
		return st
	}
	defer done()
	if err := h.DropPrivileges(c.ctx, c.cur.cred, off, 0); err != nil {
		return c.statusOf(err)
	}
	if err := do(h, off, n); err != nil {
		return c.statusOf(err)
	}
	return c.statusOf(h.Sync(c.ctx, true)) // clients commit what they wrote, and nothing else
}

func (c *compound) allocate() status {
	return c.changeRange(func(h *file.Handle, off, n uint64) error { return h.Allocate(c.ctx, off, n, false) })
}

// deallocate implements DEALLOCATE: the range reads as zeros, and the file keeps its size.
func (c *compound) deallocate() status {
	return c.changeRange(func(h *file.Handle, off, n uint64) error {
		return h.Zero(c.ctx, off, min(n, ashlar.FileSizeMax-off), true)
	})
}

func (c *compound) seek() status {
	id, off, what := readStateID(c.r), c.r.Uint64(), c.r.Uint32()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case what > 1:
		return errUnionNotSupp
	}
	h, done, st := c.file(id, false)
	if st != ok {
		return st
	}
	defer done()
	at, found, err := h.Seek(c.ctx, off, what == 1)
	if err != nil {
		return c.statusOf(err)
	}
	size := h.Attr().Size // only now is it known what others have done
	if off >= size {
		return errNXIO
	}
	if !found {
		at = size
	}
	c.w.Bool(at >= size)
	c.w.Uint64(at)
	return ok
}
