package nfstest

import (
	"cmp"
	"context"
	"io"
	"slices"
)

// How durable a WRITE is.
const unstable, dataSync, fileSync = 0, 1, 2

// written is a WRITE that may have to be sent again.
type written struct {
	p             []byte
	off, verifier uint64
}

// state writes the state id for reads and writes: that of the locks if there were any, in its latest version.
func (f *File) state(q *call) {
	id := cmp.Or(f.lock, f.open)
	q.Uint32(0)
	q.Fixed(id[4:])
}

// ioMax returns the size of the largest READ and WRITE.
func (c *Client) ioMax() int {
	if c.Version3() {
		return ioMax
	}
	return c.session.Load().ioMax
}

// doRead, doWrite and doCommit make one call. read gets the results that both versions have in common.

func (f *File) doRead(ctx context.Context, off uint64, n uint32, read func(*reply)) error {
	args := func(q *call) { q.Uint64(off); q.Uint32(n) }
	if f.c.Version3() {
		return f.c.do3(ctx, procRead, f.Attr.Handle, args, func(r *reply) { r.postOp(""); r.Uint32(); read(r) })
	}
	return f.do(ctx, reads, opRead, func(q *call) { f.state(q); args(q) }, read)
}

func (f *File) doWrite(ctx context.Context, off uint64, stable uint32, p []byte, read func(*reply)) error {
	if f.c.Version3() {
		return f.c.do3(ctx, procWrite, f.Attr.Handle, func(q *call) {
			q.Uint64(off)
			q.words(uint32(len(p)), stable, uint32(len(p)))
			q.data = p
		}, func(r *reply) { r.wcc(); read(r) })
	}
	return f.do(ctx, reads, opWrite, func(q *call) { // Linux does not have the answer kept
		f.state(q)
		q.Uint64(off)
		q.words(stable, uint32(len(p)))
		q.data = p
	}, read)
}

func (f *File) doCommit(ctx context.Context, read func(*reply)) error {
	whole := func(q *call) { q.words(0, 0, 0) }
	if f.c.Version3() {
		return f.c.do3(ctx, procCommit, f.Attr.Handle, whole, func(r *reply) { r.wcc(); read(r) })
	}
	return f.do(ctx, changes, opCommit, whole, read)
}

// ReadAt reads from the server. It returns less than len(p), and no error, at the end of the file.
func (f *File) ReadAt(ctx context.Context, p []byte, off uint64) (n int, err error) {
	for eof := false; n < len(p) && !eof && err == nil; {
		want := min(len(p)-n, f.c.ioMax())
		err = f.doRead(ctx, off+uint64(n), uint32(want), func(r *reply) {
			eof = r.Bool()
			got := copy(p[n:], r.Opaque(want))
			if n += got; got == 0 && !eof {
				r.fail(io.ErrNoProgress)
			}
		})
	}
	return n, err
}

// WriteAt writes what the server may lose until Sync has returned. Until then p is kept, and must not change.
func (f *File) WriteAt(ctx context.Context, p []byte, off uint64) error {
	return f.write(ctx, p, off, unstable)
}

// WriteSync writes to stable storage, after all that was written before.
func (f *File) WriteSync(ctx context.Context, p []byte, off uint64) error {
	if err := f.Sync(ctx); err != nil {
		return err
	}
	return f.write(ctx, p, off, fileSync)
}

// WriteDataSync writes p to stable storage with DATA_SYNC. The server need not store the file's times.
func (f *File) WriteDataSync(ctx context.Context, p []byte, off uint64) error {
	return f.write(ctx, p, off, dataSync)
}

func (f *File) write(ctx context.Context, p []byte, off uint64, stable uint32) (err error) {
	for len(p) > 0 && err == nil {
		part := p[:min(len(p), f.c.ioMax())]
		err = f.doWrite(ctx, off, stable, part, func(r *reply) {
			n, committed, verifier := r.Uint32(), r.Uint32(), r.Uint64()
			if n == 0 || n > uint32(len(part)) || committed < stable {
				r.fail(io.ErrShortWrite)
				return
			}
			if stable == unstable {
				f.mu.Lock()
				f.uncommitted = append(f.uncommitted, written{p[:n], off, verifier})
				f.mu.Unlock()
			}
			p, off = p[n:], off+uint64(n)
		})
	}
	return err
}

// Sync commits what was written, and writes again what the server may have lost. After an error that is given up.
func (f *File) Sync(ctx context.Context) error {
	for {
		f.mu.Lock()
		all := f.uncommitted
		f.uncommitted = nil
		f.mu.Unlock()
		if len(all) == 0 {
			return nil
		}
		var verifier uint64
		if err := f.doCommit(ctx, func(r *reply) { verifier = r.Uint64() }); err != nil {
			return err
		}
		first := slices.IndexFunc(all, func(w written) bool { return w.verifier != verifier })
		if first < 0 {
			return nil
		}
		for _, w := range all[first:] { // the later ones too, which may lie over it
			f.c.rewritten.Add(1)
			if err := f.WriteAt(ctx, w.p, w.off); err != nil {
				return err
			}
		}
	}
}

// Truncate commits what was written, and sets the size.
func (f *File) Truncate(ctx context.Context, size uint64) error {
	if err := f.Sync(ctx); err != nil {
		return err
	}
	if f.c.Version3() {
		return f.truncate3(ctx, size)
	}
	return f.do(ctx, changes, opSetAttr, func(q *call) {
		f.state(q)
		q.words(1, attrSize, 8)
		q.Uint64(size)
	}, func(*reply) {})
}
