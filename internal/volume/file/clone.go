package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Clone makes a file that has the data of another as of now; see wire.Clone. What
// was written here before is in it, and nothing is written here meanwhile: of two
// writes, one after the other, it never has only the second. The clone is on stable storage
// when Clone returns.
func (fs *FS) Clone(ctx context.Context, cred ashlar.Cred, m *wire.Clone) (ashlar.Attr, error) {
	var e wire.Entry
	if err := fs.clone(ctx, cred, m, &e); err != nil {
		return ashlar.Attr{}, err
	}
	a := fs.files.Take(&e, false)
	if i := fs.files.state(m.Source); i != nil {
		_ = i.refresh(ctx) // it has another layer now; if this fails, its first use finds out
	}
	return a, nil
}

func (fs *FS) clone(ctx context.Context, cred ashlar.Cred, m *wire.Clone, e *wire.Entry) error {
	if m.Replace {
		a, err := fs.replaced(ctx, cred, m)
		if err != nil {
			return err
		}
		if a.Inode != 0 {
			defer fs.Doubt(a.Inode)
		}
	}
	i := fs.files.state(m.Source)
	if i == nil {
		return fs.Do(ctx, cred, m, e)
	}
	if err := i.patched(ctx); err != nil {
		return err
	}
	if err := i.lockIO(ctx); err != nil {
		return err
	}
	defer i.io.Unlock()
	if err := i.writeOut(ctx); err != nil {
		return err
	}
	return fs.Do(ctx, cred, m, e)
}

// replaced returns the file whose data a clone takes the place of, if there is one.
// It must not be open here.
func (fs *FS) replaced(ctx context.Context, cred ashlar.Cred, m *wire.Clone) (ashlar.Attr, error) {
	if err := fs.flushBeforeReplace(ctx, cred, m.Parent, m.Name); err != nil && !errors.Is(err, ashlar.NotExist) {
		return ashlar.Attr{}, err
	}
	a, err := fs.Lookup(ctx, cred, m.Parent, m.Name)
	if errors.Is(err, ashlar.NotExist) {
		return ashlar.Attr{}, nil
	}
	if i := fs.files.state(a.Inode); err == nil && i != nil && !i.isClosed() {
		err = ashlar.E("clone", ashlar.Busy, m.Name, errors.New("the destination file is open"))
	}
	return a, err
}

// shareMin is the least data that CloneFrom shares, in bytes. Less is copied sooner than a
// layer is frozen, and cp(1) asks for a clone of every file.
const shareMin = 256 << 10

// CloneFrom gives the file, at off, what another has at one point in time: n bytes at srcOff, or
// with 0 all from there on. Nobody sees a part of that done. Sync makes it durable.
//
// A whole file that takes the place of all that this one has is shared, as by Clone. Layers
// can not share less, so the rest is copied: up to 64 MiB; more is refused as Invalid.
func (h *Handle) CloneFrom(ctx context.Context, src *Handle, srcOff, off, n uint64) error {
	if src.flags&Read == 0 {
		return ashlar.E("clone", ashlar.Invalid, "", errors.New("the source file is not open for reading"))
	}
	if err := cmp.Or(h.writable(off, 0), src.intact(), src.i.patched(ctx), h.i.patched(ctx)); err != nil {
		return err
	}
	// A freeze recalls the source's other leases, whose holders may be waiting for these.
	t, end, err := h.useBoth(ctx, src, wire.LeaseExclusive)
	if err != nil {
		return err
	}
	defer end()
	if err := h.i.clearTo(ctx, t, off); err != nil {
		return err
	}
	defer h.i.standStill(src.i)()
	if err := cmp.Or(h.i.fs.truncations.await(ctx, h.i.id), src.i.fs.truncations.await(ctx, src.i.id)); err != nil {
		return err
	}
	size := src.Attr().Size
	if srcOff > size || n > size-srcOff {
		return ashlar.E("clone", ashlar.Invalid, "", errors.New("the range extends past the end of the source file"))
	}
	if n = cmp.Or(n, size-srcOff); n == 0 {
		return nil
	}
	if src.i == h.i && srcOff < off+n && off < srcOff+n {
		return ashlar.E("clone", ashlar.Invalid, "", errors.New("the source and destination ranges overlap"))
	}
	if err := h.changes(ctx, off, n, false); err != nil {
		return err
	}
	// Not given up: who did would not know which layer the file has.
	return t.within(context.WithoutCancel(ctx), func(ctx context.Context) error { return h.i.cloneIn(ctx, t, src.i, srcOff, off, n) })
}

// standStill keeps writers of both files waiting, and readers of this one, until end is called.
func (i *inode) standStill(src *inode) (end func()) {
	locks := []sync.Locker{&i.io, &i.cloning}
	switch {
	case src.id < i.id:
		locks = []sync.Locker{&src.io, &i.io, &i.cloning}
	case src.id > i.id:
		locks = []sync.Locker{&i.io, &src.io, &i.cloning}
	}
	for _, l := range locks {
		l.Lock()
	}
	return func() {
		for _, l := range locks {
			l.Unlock()
		}
	}
}

// cloneIn is CloneFrom in a term, while both files stand still.
func (i *inode) cloneIn(ctx context.Context, t *term, src *inode, srcOff, off, n uint64) error {
	if err := cmp.Or(i.writeOut(ctx), src.writeOut(ctx)); err != nil {
		return err
	}
	if off == 0 && n >= shareMin && n == src.view().Size && n >= i.view().Size {
		switch err := i.share(ctx, src); ashlar.KindOf(err) {
		case ashlar.Busy, ashlar.TooManyLinks: // it is open elsewhere, or the source was cloned too often
		case ashlar.Permission: // masters that squash root go by the modes of now
		default:
			return err
		}
	}
	if n > copyMax {
		return ashlar.E("clone", ashlar.Invalid, "", fmt.Errorf("the file range cannot be cloned by sharing its data, and its %d bytes exceed the limit of %d bytes"+
			" for copying it instead", n, copyMax))
	}
	err := i.copyRange(ctx, src, srcOff, off, n)
	i.changedInPlace()
	if err != nil {
		return err
	}
	return i.changedTo(ctx, t, off+n, false)
}

// share gives the file a layer over that of another, in place of its own.
func (i *inode) share(ctx context.Context, src *inode) error {
	in := i.fs.o.Meta.Session()
	if err := src.sync(ctx, false, src.changesByOthers()); err != nil {
		return err
	}
	var e wire.Entry
	err := i.fs.DoIn(ctx, in, i.asOpen(), &wire.CloneInto{Source: src.id, Target: i.id}, &e)
	if err == nil {
		i.merge(&e, true)
		i.mu.Lock()
		i.stored.bounded, i.unsaved.torn = false, false
		i.mu.Unlock()
	}
	_ = src.refresh(ctx) // as in Clone
	return err
}

// writeOut writes and commits what is buffered, and fails if any of it is lost.
func (i *inode) writeOut(ctx context.Context) error {
	errs := i.failures()
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	if err := i.commit(ctx); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.failed.n != errs {
		return i.failed.last
	}
	return nil
}
