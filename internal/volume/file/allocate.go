package file

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Allocate sees to it that [off, off+n) can be written: there is as much free
// space now, which is not set aside. The file grows to hold the range unless
// keep is set.
func (h *Handle) Allocate(ctx context.Context, off, n uint64, keep bool) error {
	return h.retrying(ctx, func() error { return h.allocate(ctx, off, n, keep) })
}

func (h *Handle) allocate(ctx context.Context, off, n uint64, keep bool) error {
	if err := h.changes(ctx, off, n, keep); err != nil {
		return err
	}
	s, err := h.i.fs.StatFS(ctx, ashlar.Cred{Checked: true}, h.i.id)
	if err != nil {
		return err
	}
	if n > s.Free {
		return ashlar.E("allocate", ashlar.NoSpace, "", fmt.Errorf("only %d bytes are free, but %d bytes were requested", s.Free, n))
	}
	t, end, err := h.change(ctx)
	if err != nil {
		return err
	}
	defer end()
	if !keep {
		if err := h.i.clearTo(ctx, t, off+n); err != nil {
			return err
		}
	}
	if err := h.i.shareIO(ctx); err != nil {
		return err
	}
	defer h.i.io.RUnlock()
	return t.within(ctx, func(ctx context.Context) error { return h.i.changedTo(ctx, t, off+n, keep) })
}

// Zero makes [off, off+n) zeros and gives its space back. The file grows to
// hold the range unless keep is set.
func (h *Handle) Zero(ctx context.Context, off, n uint64, keep bool) error {
	return h.retrying(ctx, func() error { return h.zero(ctx, off, n, keep) })
}

func (h *Handle) zero(ctx context.Context, off, n uint64, keep bool) error {
	if err := h.changes(ctx, off, n, keep); err != nil {
		return err
	}
	t, done, err := h.change(ctx)
	if err != nil {
		return err
	}
	defer done()
	if !keep {
		if err := h.i.clearTo(ctx, t, off+n); err != nil {
			return err
		}
	}
	if err := h.i.lockIO(ctx); err != nil {
		return err
	}
	defer h.i.io.Unlock()
	return t.within(ctx, func(ctx context.Context) error { return h.i.zeroIn(ctx, t, off, n, keep) })
}

// zeroIn is Zero in a term. io must be held.
func (i *inode) zeroIn(ctx context.Context, t *term, off, n uint64, keep bool) error {
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	i.mu.Lock()
	size := i.size()
	i.mu.Unlock()
	// The end's block too: what is beyond the end is zeros, and a block that is
	// zeros all over is given back.
	end := min(off+n, size+(ashlar.BlockSize-size%ashlar.BlockSize)%ashlar.BlockSize)
	if off < end {
		if _, err := i.zero(ctx, off, end-off); err != nil {
			return err
		}
	}
	return i.changedTo(ctx, t, off+n, keep)
}

// changes checks a range that is to be changed; the file grows to hold it unless
// keep is set.
func (h *Handle) changes(ctx context.Context, off, n uint64, keep bool) error {
	if n > ashlar.FileSizeMax {
		return ashlar.E("allocate", ashlar.TooBig, "", nil)
	}
	if err := h.writable(off, int(n)); err != nil || keep {
		return err
	}
	return h.enough(ctx, off, n)
}

// zero makes what there is of a range in the object zeros, and reports whether it found data.
// io must be held.
func (i *inode) zero(ctx context.Context, off, n uint64) (found bool, err error) {
	defer i.changingInPlace()()
	var late lateWrite
	var abandoned []metacache.Span // a retry must not skip these ranges as holes
	err = i.withObject(ctx, off, n, false, func(ref *Ref) error {
		overwrite := func(start, stop uint64) error {
			if err := i.announce(ctx, ref, start); err != nil {
				return err
			}
			found = true
			return late.try(ctx, func() error {
				err := i.fs.o.Data.Zero(ctx, ref, start, stop-start)
				if w := (metacache.Span{Off: start, End: stop}); errors.Is(err, object.ErrAbandoned) && !slices.Contains(abandoned, w) {
					abandoned = append(abandoned, w)
				}
				return err
			})
		}
		// Only a later write keeps an abandoned one out of a hole (I-7). A range beyond the layout
		// belongs to a layer that the file no longer has.
		for _, w := range append(i.fs.LateWrites(i.id, off, off+n), abandoned...) {
			if err := overwrite(w.Off, w.End); err != nil && !errors.Is(err, ashlar.ErrBeyondLayout) {
				return err
			}
		}
		for at, end := off, off+n; at < end; {
			// What is a hole already stays one, and takes no chunk.
			start, err := i.fs.o.Data.Seek(ctx, ref, at, end, false)
			if err != nil {
				return err
			}
			if start == end {
				return nil
			}
			stop, err := i.fs.o.Data.Seek(ctx, ref, start, end, true)
			if err != nil {
				return err
			}
			if err := overwrite(start, stop); err != nil {
				return err
			}
			at = stop
		}
		return nil
	})
	late.guard(i, err)
	i.changedInPlace()
	return found, err
}

// changedInPlace notes that data in the object was changed otherwise than by writebacks, once
// that is over: no Sync that began before covers it. One that failed may have changed
// something, too.
func (i *inode) changedInPlace() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stored.plain++
}

// changedTo notes a change of data that is in the object, and commits it with
// the size that it leads to. io must be shared at least.
func (i *inode) changedTo(ctx context.Context, t *term, end uint64, keep bool) error {
	if keep {
		end = 0
	}
	i.mu.Lock()
	if !i.continues(t) {
		i.mu.Unlock()
		return metacache.ErrSessionExpired
	}
	i.unsaved.wrote(end, i.stamp())
	i.unsaved.there, i.unsaved.flushed = max(i.unsaved.there, end), max(i.unsaved.flushed, end)
	i.mu.Unlock()
	return i.commit(ctx)
}

// Seek returns the first offset from off on at which the file has data or,
// with hole, has none, its end included. found is false if there is none, or
// off is not below the size.
func (h *Handle) Seek(ctx context.Context, off uint64, hole bool) (at uint64, found bool, err error) {
	err = h.reading(ctx, h.demand(wire.LeaseShared, 0, 0), func() (err error) {
		at, found, err = h.i.seek(ctx, off, hole)
		return err
	})
	return at, found, err
}

// seek is Seek under a lease.
func (i *inode) seek(ctx context.Context, off uint64, hole bool) (at uint64, found bool, err error) {
	if err := i.flush(ctx, false); err != nil {
		return 0, false, err
	}
	i.mu.Lock()
	size := i.size()
	i.mu.Unlock()
	if off >= size {
		return 0, false, nil
	}
	err = i.withObject(ctx, off, size-off, false, func(ref *Ref) (err error) {
		at, err = i.fs.o.Data.Seek(ctx, ref, off, size, hole)
		return err
	})
	return at, hole || at < size, err
}

// copyMax is the most that one CopyFrom copies, in bytes: the caller may be
// interrupted between two.
const copyMax = 64 << 20

// CopyFrom copies up to n bytes at srcOff of another file to off, without
// their coming here if that can be, and returns how many; 0 at the end of the
// other file. Like WriteAt it may leave parts done when it fails.
func (h *Handle) CopyFrom(ctx context.Context, src *Handle, srcOff, off, n uint64) (copied uint64, err error) {
	err = h.retrying(ctx, func() (err error) {
		copied, err = h.copyFrom(ctx, src, srcOff, off, n)
		return err
	})
	return copied, err
}

func (h *Handle) copyFrom(ctx context.Context, src *Handle, srcOff, off, n uint64) (uint64, error) {
	if src.flags&Read == 0 {
		return 0, ashlar.E("copy", ashlar.Invalid, "", errors.New("the source file is not open for reading"))
	}
	if err := src.intact(); err != nil {
		return 0, err
	}
	end := src.Attr().Size
	if err := h.changes(ctx, off, min(n, max(srcOff, end)-srcOff, copyMax), false); err != nil {
		return 0, err
	}
	if err := src.i.patched(ctx); err != nil {
		return 0, err
	}
	t, done, err := h.useBoth(ctx, src, wire.LeaseShared)
	if err != nil {
		return 0, err
	}
	defer done()
	if err := src.i.flush(ctx, false); err != nil {
		return 0, err
	}
	src.i.mu.Lock()
	size := src.i.size()
	src.i.mu.Unlock()
	if srcOff >= size {
		return 0, nil
	}
	n = min(n, size-srcOff, copyMax)
	i, copied := h.i, uint64(0)
	if err := i.clearTo(ctx, t, off); err != nil {
		return 0, err
	}
	if err := i.lockIO(ctx); err != nil {
		return 0, err
	}
	defer i.io.Unlock()
	err = t.within(ctx, func(ctx context.Context) error {
		if err := i.flush(ctx, false); err != nil {
			return err
		}
		err := i.copyRange(ctx, src.i, srcOff, off, n)
		i.changedInPlace()
		if err != nil {
			return err
		}
		copied = n
		return i.changedTo(ctx, t, off+n, false)
	})
	return copied, err
}

// useBoth gets the leases for a copy: of the lower inode first, as everybody
// does. mode is that of the source.
func (h *Handle) useBoth(ctx context.Context, src *Handle, mode wire.LeaseMode) (t *term, end func(), err error) {
	if src.i == h.i {
		return h.change(ctx)
	}
	var first, second func()
	if src.i.id < h.i.id {
		if first, err = src.use(ctx, mode, 0, 0); err != nil {
			return nil, nil, err
		}
		t, second, err = h.change(ctx)
	} else {
		if t, first, err = h.change(ctx); err != nil {
			return nil, nil, err
		}
		second, err = src.use(ctx, mode, 0, 0)
	}
	if err != nil {
		first()
		return nil, nil, err
	}
	end = func() { second(); first() }
	if err := src.intact(); err != nil { // it may have waited for the end of a suspension
		end()
		return nil, nil, err
	}
	return t, end, nil
}

// copyRange copies through the servers, and what can not be had that way
// through here. io must be held.
func (i *inode) copyRange(ctx context.Context, src *inode, srcOff, off, n uint64) (err error) {
	defer i.changingInPlace()()
	late := lateWrite{data: metacache.Span{Off: off, End: off + n}}
	defer func() {
		late.guard(i, err)
		i.mu.Lock()
		defer i.mu.Unlock()
		i.stored.bounded = i.stored.bounded && err == nil // a failed copy may leave data beyond the end
	}()
	err = i.changeObject(ctx, off, n, func(to *Ref) error {
		src.mu.Lock()
		from := src.known.ref // as it is now: it may have grown with to
		src.mu.Unlock()
		return late.try(ctx, func() error { return i.fs.o.Data.Copy(ctx, from, srcOff, to, off, n) })
	})
	if !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	buf := newBuffer(int(min(n, PieceSize)))
	defer freeBuffer(buf)
	for n > 0 {
		k := min(n, PieceSize-off%PieceSize)
		p := buf[:k]
		if err := src.readObject(ctx, p, srcOff); err != nil {
			return err
		}
		err := i.changeObject(ctx, off, k, func(to *Ref) error {
			return late.try(ctx, func() error { return i.fs.o.Data.WriteAt(ctx, to, p, off, 0) })
		})
		if err != nil {
			return err
		}
		off, srcOff, n = off+k, srcOff+k, n-k
	}
	return nil
}
