package file

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// above is data not yet known to be in the object, over a range being read.
type above struct {
	off  uint64
	data []byte
}

// source is where a read finds what a file has. Once that is another, what was read may be
// neither what the file had nor what it has: the session had expired, and others have changed the
// file, or it was cut; the layer that it had may be deleted, and show zeros.
type source struct {
	term  *term
	layer ashlar.LayerID
	gen   ashlar.Generation
}

// source is that of a read that began in a term.
func (i *inode) source(t *term) source {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.ref == nil { // it is being opened
		return source{term: t}
	}
	return source{t, i.known.ref.Layer, i.known.ref.Gen}
}

// reading has f read the file under a shared lease, until its source stayed the same.
func (h *Handle) reading(ctx context.Context, d metacache.Demand, f func() error) error {
	i := h.i
	for {
		if err := h.intact(); err != nil {
			return err
		}
		t, end, err := i.fs.useIn(ctx, i, d)
		if err != nil {
			return err
		}
		if err := h.intact(); err != nil { // it may have waited for the end of a suspension
			end()
			return err
		}
		i.cloning.RLock()
		from := i.source(t)
		err = f()
		i.cloning.RUnlock()
		end()
		if i.source(i.fs.term.Load()) == from {
			return err
		}
	}
}

// read fills p from off, up to the end of the file as it is seen here.
func (i *inode) read(ctx context.Context, p []byte, off uint64) (int, error) {
	i.mu.Lock()
	size := i.size()
	if off >= size || len(p) == 0 {
		i.mu.Unlock()
		return 0, nil
	}
	p = p[:min(uint64(len(p)), size-off)]
	// What lies above is copied before the object is read: a writeback that is
	// finished in between is in the object only perhaps as far as that read
	// can tell.
	over, whole := i.above(off, uint64(len(p)))
	patches := i.patches.list // none of them changes
	i.mu.Unlock()
	if !whole {
		if err := i.readObject(ctx, p, off); err != nil {
			return 0, err
		}
	}
	for _, a := range over {
		overlay(p, off, a.data, a.off)
	}
	for k := range patches {
		patches[k].apply(p, off)
	}
	return len(p), nil
}

// above returns copies of writebacks and extents over [off, off+n), oldest first,
// and whether one of them is all of it. mu must be held.
func (i *inode) above(off, n uint64) (out []above, whole bool) {
	if i.writebacks.left == 0 && i.dirty.bytes == 0 {
		return nil, false
	}
	end := off + n
	add := func(at uint64, data []byte) {
		lo, hi := max(at, off), min(at+uint64(len(data)), end)
		if lo >= hi {
			return
		}
		whole = whole || hi-lo == n
		out = append(out, above{lo, append([]byte(nil), data[lo-at:hi-at]...)})
	}
	for k := piece(off); k <= piece(end-1); k++ {
		for _, r := range i.writebacks.m[k] {
			add(r.off, r.data)
		}
	}
	i.dirty.each(off, end, func(e *extent) { add(e.off, e.data) })
	return out, whole
}

// readObject reads from the object; what its layout does not cover is a hole.
func (i *inode) readObject(ctx context.Context, p []byte, off uint64) error {
	beyond := 0
	return i.withObject(ctx, off, uint64(len(p)), false, func(ref *Ref) error {
		err := i.fs.o.Data.ReadAt(ctx, ref, p, off)
		if !errors.Is(err, ashlar.ErrBeyondLayout) {
			return err
		}
		if beyond++; beyond == 1 { // others may have grown it
			return ashlar.E("read", ashlar.WrongGeneration, "", err)
		}
		return i.readCovered(ctx, ref, p, off)
	})
}

// readCovered reads the parts of [off, off+len(p)) that the layout covers and
// zeros the others.
func (i *inode) readCovered(ctx context.Context, ref *Ref, p []byte, off uint64) error {
	for len(p) > 0 {
		n := len(p)
		if x, err := ref.Layout.Locate(off, uint64(n)); err == nil {
			n = int(x.Len)
			if err := i.fs.o.Data.ReadAt(ctx, ref, p[:n], off); err != nil {
				return err
			}
		} else {
			n = min(n, int(ashlar.RegionSize-off%ashlar.RegionSize)) // no unit is smaller
			clear(p[:n])
		}
		p, off = p[n:], off+uint64(n)
	}
	return nil
}

// fromFollower answers a read of a file that was read before it was asked for.
func (h *Handle) fromFollower(ctx context.Context, p []byte, off uint64) (n int, ok bool) {
	if h.flags&Direct != 0 || off >= metacache.FollowSize {
		return 0, false
	}
	fs := h.i.fs
	x := fs.UseNow(h.i.id, wire.LeaseShared)
	if x == nil {
		return 0, false
	}
	defer fs.EndUse(x)
	if off == 0 {
		defer fs.ReadFollowers(x)
	}
	data := make(chan []byte, 1)
	if !fs.Followed(x, off, len(p), func(b []byte) { data <- b }) {
		return 0, false
	}
	select {
	case b := <-data:
		if b == nil {
			return 0, false
		}
		return copy(p, b[off:]), true
	case <-ctx.Done():
		return 0, false
	}
}
