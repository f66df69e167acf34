package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Data is in the object before the leader knows of a size that goes so far. If who wrote
// it is lost in between, or its size is refused, it stays there, beyond the end of the
// file. It is made zeros before the file grows over it.

// gap tells whether such data may lie between the end of the file and off. mu must be
// held.
func (i *inode) gap(off uint64) bool { return !i.stored.bounded && off > i.size() }

func (i *inode) isBounded() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.stored.bounded
}

// clearTo makes what lies between the end of the file and end zeros. The exclusive lease
// must be in use, and was got in the term.
func (i *inode) clearTo(ctx context.Context, t *term, end uint64) error {
	i.mu.Lock()
	gap := i.gap(end)
	i.mu.Unlock()
	if !gap {
		return nil
	}
	if err := i.lockIO(ctx); err != nil {
		return err
	}
	defer i.io.Unlock()
	return t.within(ctx, func(ctx context.Context) error {
		if err := i.flush(ctx, false); err != nil {
			return err
		}
		i.mu.Lock()
		size := i.size()
		i.mu.Unlock()
		if end <= size {
			return nil
		}
		found, err := i.zero(ctx, size, end-size)
		if err != nil || !found {
			return err
		}
		// The new size is durable at once. A power loss must not bring the old bytes back below it.
		return i.withObject(ctx, 0, 0, false, func(ref *Ref) error { return i.noteLoss(i.fs.o.Data.Sync(ctx, ref, end)) })
	})
}

// lengthen is clearTo for a file whose size is about to be set, which may not be open. The caller
// calls done when the size is set. Until then no other client can write beyond the old end.
func (fs *FS) lengthen(ctx context.Context, cred ashlar.Cred, m *wire.SetAttr) (done func(), err error) {
	if i := fs.files.state(m.Inode); i != nil && i.isBounded() {
		if x := fs.UseNow(m.Inode, wire.LeaseExclusive); x != nil {
			return func() { fs.EndUse(x) }, nil
		}
	}
	a, err := fs.GetAttr(ctx, cred, m.Inode)
	if err != nil || a.Type != ashlar.TypeFile || a.Size >= m.Size {
		return func() {}, nil // the leader reports any error
	}
	h, err := fs.Open(ctx, cred, m.Inode, Write)
	if err != nil {
		return nil, err
	}
	h.uncount() // no program gets this handle
	err = h.retrying(ctx, func() error {
		t, end, err := h.change(ctx)
		if err != nil {
			return err
		}
		if err := h.i.clearTo(ctx, t, m.Size); err != nil {
			end()
			return err
		}
		done = func() {
			end()
			h.i.letGo(h.flags)
		}
		return nil
	})
	if err != nil {
		h.i.letGo(h.flags)
	}
	return done, err
}
