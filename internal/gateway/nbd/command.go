package nbd

import "encoding/binary"

// pieceMax is how much is read or zeroed at once for requests that may be
// longer than payloadMax: they have no data.
const pieceMax = 1 << 20

// nothing is what NO_HOLE writes.
var nothing [pieceMax]byte

// flagsOf says which flags a command may have. FUA is allowed on all of them
// (Command flags).
func (c *conn) flagsOf(cmd command) uint16 {
	switch {
	case cmd == cmdRead && c.structured:
		return cmdFlagFUA | cmdFlagDF
	case cmd == cmdWriteZeroes:
		return cmdFlagFUA | cmdFlagNoHole | cmdFlagFastZero
	case cmd == cmdBlockStatus:
		return cmdFlagFUA | cmdFlagReqOne
	}
	return cmdFlagFUA
}

// check says what is wrong with a request, 0 if nothing is (Error values).
func (c *conn) check(r request) errno {
	if r.cmd > cmdBlockStatus || r.flags&^c.flagsOf(r.cmd) != 0 {
		return errInvalid
	}
	if r.cmd == cmdFlush {
		return 0
	}
	writes := r.cmd == cmdWrite || r.cmd == cmdWriteZeroes
	size := c.dev.Size()
	switch {
	case c.share.ReadOnly && (writes || r.cmd == cmdTrim):
		return errPerm
	case r.cmd == cmdRead && r.n > payloadMax:
		return errInvalid
	case r.cmd == cmdBlockStatus && (!c.status || r.n == 0):
		return errInvalid
	case r.off > size || uint64(r.n) > size-r.off:
		if writes {
			return errNoSpace
		}
		return errInvalid
	}
	return 0
}

// buffer says how many bytes of buffer a request needs to be carried out.
func (r *request) buffer() int {
	switch r.cmd {
	case cmdRead, cmdWrite:
		return int(r.n)
	case cmdCache:
		return int(min(r.n, pieceMax))
	case cmdBlockStatus:
		return extentsMax * extentSize
	}
	return 0
}

// carryOut does what a request asks and makes the reply.
func (c *conn) carryOut(t *task) {
	if t.code != 0 {
		t.why = "request refused: it is malformed, out of range, or a write to a read-only export"
		t.buildErrorReply(c.structured)
		return
	}
	n, err := c.do(t)
	if err != nil {
		if expired(err) || c.ctx.Err() != nil { // the client resends the request to the next server
			t.hangUp = true
			c.share.drop(c.open)
			return
		}
		t.code, t.why = errnoOf(err), err.Error()
		t.buildErrorReply(c.structured)
		return
	}
	switch {
	case t.cmd == cmdRead && n > 0:
		binary.BigEndian.PutUint64(t.buf[replyHeadroom-8:], t.off)
		t.buildReply(c.structured, chunkData, 8, n)
	case t.cmd == cmdBlockStatus:
		binary.BigEndian.PutUint32(t.buf[replyHeadroom-4:], allocationID)
		t.buildReply(true, chunkBlockStatus, 4, n)
	default:
		t.buildReply(c.structured, chunkNone, 0, 0)
	}
}

// do carries out a request that was checked. It returns how many bytes of data
// the reply has.
func (c *conn) do(t *task) (int, error) {
	n, fua := uint64(t.n), t.flags&cmdFlagFUA != 0 || c.share.WriteThrough
	switch t.cmd {
	case cmdRead:
		if n == 0 {
			return 0, nil
		}
		return int(n), c.dev.ReadAt(c.ctx, t.data(int(n)), t.off)
	case cmdWrite:
		if n == 0 {
			return 0, nil
		}
		return 0, c.dev.WriteAt(c.ctx, t.data(int(n)), t.off, fua)
	case cmdFlush:
		return 0, c.flush()
	case cmdTrim, cmdWriteZeroes:
		return 0, c.zero(t, fua)
	case cmdCache:
		return 0, c.warm(t)
	}
	return c.blockStatus(t)
}

// zero executes TRIM and WRITE_ZEROES. A range that must stay allocated is written. That is no faster than a write, so
// it is refused with FAST_ZERO.
func (c *conn) zero(t *task, fua bool) error {
	if t.n == 0 {
		return nil
	}
	if t.flags&cmdFlagNoHole != 0 {
		if t.flags&cmdFlagFastZero != 0 {
			return errSlow
		}
		return eachPiece(t.request, func(off uint64, n int) error {
			return c.dev.WriteAt(c.ctx, nothing[:n], off, fua)
		})
	}
	if fua {
		return c.dev.ZeroSync(c.ctx, [2]uint64{t.off, t.off + uint64(t.n)})
	}
	return c.dev.Zero(c.ctx, t.off, uint64(t.n))
}

// warm reads what the client will want soon, so that it is in the memory of the
// machines that have it: the beginning, for more than payloadMax.
func (c *conn) warm(t *task) error {
	r := t.request
	r.n = min(r.n, payloadMax)
	return eachPiece(r, func(off uint64, n int) error { return c.dev.ReadAt(c.ctx, t.data(n), off) })
}

// eachPiece calls fn for pieces of at most pieceMax until one fails.
func eachPiece(r request, fn func(off uint64, n int) error) error {
	for off, end := r.off, r.off+uint64(r.n); off < end; off += pieceMax {
		if err := fn(off, int(min(end-off, pieceMax))); err != nil {
			return err
		}
	}
	return nil
}
