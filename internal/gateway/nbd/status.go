package nbd

import (
	"encoding/binary"
)

const (
	// extentsMax is how many extents one reply describes. A client asks again
	// for the rest.
	extentsMax = 4096
	extentSize = 8 // length:32 status:32

	// How much of the device is looked at in one step: little at first, since
	// many clients want one extent only.
	lookMin = 4 << 20
	lookMax = 256 << 20
)

// extents collects the descriptors of a block status. Neighbors with the same
// status become one.
type extents struct {
	b      []byte // where they are written
	n, max int
}

// add appends a run. It returns false if the list is full.
func (e *extents) add(n uint64, status uint32) bool {
	if n == 0 {
		return true
	}
	if e.n > 0 {
		last := e.b[(e.n-1)*extentSize:]
		if binary.BigEndian.Uint32(last[4:]) == status {
			binary.BigEndian.PutUint32(last, binary.BigEndian.Uint32(last)+uint32(n))
			return true
		}
	}
	if e.n == e.max {
		return false
	}
	binary.BigEndian.PutUint32(e.b[e.n*extentSize:], uint32(n))
	binary.BigEndian.PutUint32(e.b[e.n*extentSize+4:], status)
	e.n++
	return true
}

// blockStatus describes the range of a request, or the beginning of it, in the
// buffer of its task (NBD_CMD_BLOCK_STATUS).
func (c *conn) blockStatus(t *task) (int, error) {
	e := extents{b: t.data(extentsMax * extentSize), max: extentsMax}
	if t.flags&cmdFlagReqOne != 0 {
		e.max = 1
	}
	look := uint64(lookMin)
	for off, end := t.off, t.off+uint64(t.n); off < end; look = min(2*look, lookMax) {
		n := min(look, end-off)
		runs, err := c.dev.Data(c.ctx, off, n)
		if err != nil {
			return 0, err
		}
		if !e.look(off, off+n, runs) {
			break
		}
		off += n
	}
	return e.n * extentSize, nil
}

// look adds what is between off and end, where runs hold data.
func (e *extents) look(off, end uint64, runs [][2]uint64) bool {
	for _, r := range runs {
		if !e.add(r[0]-off, stateHole|stateZero) || !e.add(r[1]-r[0], 0) {
			return false
		}
		off = r[1]
	}
	return e.add(end-off, stateHole|stateZero)
}
