package nfs

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

const (
	// copyMax is how much one COPY copies: the client goes on from there.
	copyMax = 256 << 20
	// cloneBlock is what ranges of CLONE are multiples of.
	cloneBlock = ashlar.BlockSize
)

// transfer is what COPY and CLONE begin with: a range of the saved file, and where it goes in the current one.
type transfer struct {
	from, to     stateID
	fromOff, off uint64
	n            uint64 // 0: up to the end
}

func readTransfer(r *xdr.Reader) transfer {
	return transfer{readStateID(r), readStateID(r), r.Uint64(), r.Uint64(), r.Uint64()}
}

// between checks a transfer, and calls do with its files and with how much the source has from where it begins.
func (c *compound) between(t *transfer, do func(src, dst *file.Handle, left uint64) status) status {
	from, st := c.ordinary(&c.saved)
	if st == ok {
		_, st = c.ordinary(&c.cur)
	}
	switch {
	case st != ok:
		return st
	case c.saved.export.volume != c.cur.export.volume:
		return errXDev
	}
	if st := c.changeable(); st != ok {
		return st
	}
	target, state := c.cur, c.curState
	c.cur, c.curState = c.saved, c.savedState
	src, srcDone, st := c.file(t.from, false)
	c.cur, c.curState = target, state
	if st != ok {
		return st
	}
	defer srcDone()
	dst, dstDone, st := c.file(t.to, true)
	if st != ok {
		return st
	}
	defer dstDone()
	if t.fromOff > from.Size || t.n > from.Size-t.fromOff {
		return errInval
	}
	if err := dst.DropPrivileges(c.ctx, c.cur.cred, t.off, 0); err != nil {
		return c.statusOf(err)
	}
	return do(src, dst, from.Size-t.fromOff)
}

// copy implements COPY within a volume (RFC 7862, 15.2). It is done when it is answered.
func (c *compound) copy() status {
	t := readTransfer(c.r)
	c.r.Bool()
	c.r.Bool()
	switch servers := c.r.Count(4); {
	case c.r.Err() != nil:
		return errBadXDR
	case servers > 0: // from another server
		return errNotSupp
	}
	return c.between(&t, func(src, dst *file.Handle, left uint64) status {
		if src.Inode() == dst.Inode() {
			return errInval
		}
		n := min(cmp.Or(t.n, left), copyMax)
		verifier, done := c.record.Verifier(dst), uint64(0)
		for done < n && (done == 0 || c.record.Staying().Err() == nil) { // the next owner waits meanwhile
			got, err := dst.CopyFrom(c.ctx, src, t.fromOff+done, t.off+done, n-done)
			if err != nil && done == 0 {
				return c.statusOf(err)
			}
			if err != nil || got == 0 {
				break
			}
			done += got
		}
		c.w.Uint32(0) // it is done
		c.w.Uint64(done)
		c.w.Uint32(unstable)
		c.w.Fixed(verifier[:])
		c.w.Bool(true) // from its beginning on
		c.w.Bool(true) // before the answer
		return ok
	})
}

// clone implements CLONE (RFC 7862, 15.13). It is durable when it is answered: there is no verifier.
func (c *compound) clone() status {
	t := readTransfer(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	return c.between(&t, func(src, dst *file.Handle, left uint64) status {
		// A last block that is not whole goes only to the end of a file, as on Linux (fs/remap_range.c).
		n := cmp.Or(t.n, left)
		if (t.fromOff|t.off)%cloneBlock != 0 || n%cloneBlock != 0 && (n != left || t.off+n < dst.Attr().Size) {
			return errInval
		}
		if st := c.once(stepClone, func() status { return c.statusOf(dst.CloneFrom(c.ctx, src, t.fromOff, t.off, t.n)) }); st != ok {
			return st
		}
		return c.statusOf(dst.Sync(c.ctx, false))
	})
}
