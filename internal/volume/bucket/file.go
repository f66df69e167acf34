package bucket

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// file is the data of an inode. A clone of the inode moves the data to a new layer, and file
// follows it.
type file struct {
	s     *Session
	inode ashlar.Inode
	ref   atomic.Pointer[object.Ref]
}

func (s *Session) newFile(ino ashlar.Inode, ref object.Ref) *file {
	f := &file{s: s, inode: ino}
	ref.Owner, ref.Expires = ino, s.expiry()
	f.ref.Store(&ref)
	return f
}

// name sets the path that new chunks record, from which a rebuild from disks restores the file.
func (f *file) name(key string) {
	ref := *f.ref.Load()
	if ref.Hint == "" {
		return
	}
	if ref.Hint[len(ref.Hint)-1] != '/' {
		ref.Hint += "/"
	}
	ref.Hint += key
	ref.Hint = ref.Hint[max(0, len(ref.Hint)-wire.HintMax):]
	f.ref.Store(&ref)
}

// refresh asks the masters for the inode. That also recalls the exclusive lease of a mount.
func (f *file) refresh(ctx context.Context) (*wire.Entry, error) {
	e := new(wire.Entry)
	ref := *f.ref.Load()
	ref.Expires = f.s.expiry()
	if err := f.s.do(ctx, internal, &wire.GetAttr{Inode: f.inode}, e); err != nil {
		return nil, err
	}
	ref.Object = e.Object
	f.ref.Store(&ref)
	return e, nil
}

func newBackoff() backoff.Backoff {
	return backoff.Backoff{Min: time.Millisecond, Max: 200 * time.Millisecond}
}

// use calls fn with the location of the data, and again if that has changed.
func (f *file) use(ctx context.Context, fn func(*object.Ref) error) error {
	for pause := newBackoff(); ; {
		if err := fn(f.ref.Load()); !errors.Is(err, ashlar.WrongGeneration) {
			return err
		}
		if !pause.Wait(ctx, f.s.store.conf.Clock) {
			return ctx.Err()
		}
		if _, err := f.refresh(ctx); err != nil {
			return err
		}
	}
}

func (f *file) writeAt(ctx context.Context, p []byte, off uint64, flags uint32) error {
	return f.use(ctx, func(ref *object.Ref) error { return f.s.store.data.WriteAt(ctx, ref, p, off, flags) })
}

// sync puts the first size bytes on stable storage on every replica.
func (f *file) sync(ctx context.Context, size uint64) error {
	return f.use(ctx, func(ref *object.Ref) error { return f.s.store.data.Sync(ctx, ref, covered(&ref.Layout, size)) })
}

// covered returns how much of the first size bytes a layout covers. The rest of a sparse file is zeros.
func covered(l *ashlar.Layout, size uint64) uint64 {
	if len(l.Segments) > 0 && l.Limit == 0 {
		return size
	}
	return min(size, uint64(l.Limit)*uint64(l.ChunkSize))
}

// read fills p from off.
func (f *file) read(ctx context.Context, ref *object.Ref, p []byte, off uint64) error {
	n := max(covered(&ref.Layout, off+uint64(len(p))), off) - off
	if clear(p[n:]); n == 0 {
		return nil
	}
	return f.s.store.data.ReadAt(ctx, ref, p[:n], off)
}

// copyFrom copies n bytes from another file that does not change. The chunkservers do it among
// themselves if they can.
func (f *file) copyFrom(ctx context.Context, src *file, srcOff, off, n uint64) error {
	err := f.use(ctx, func(ref *object.Ref) error { return f.s.store.data.Copy(ctx, src.ref.Load(), srcOff, ref, off, n) })
	if !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	buf := buffers.Get(int(pieceSize))
	defer buffers.Put(buf)
	for done := uint64(0); done < n; done += pieceSize {
		p := buf[:min(n-done, pieceSize)]
		if err := src.use(ctx, func(ref *object.Ref) error { return src.read(ctx, ref, p, srcOff+done) }); err != nil {
			return err
		}
		if err := f.writeAt(ctx, p, off+done, 0); err != nil {
			return err
		}
	}
	return nil
}

// abandon drops the reference to a file after a failed transfer.
func (f *file) abandon() {
	f.s.store.conf.Clock.AfterFunc(strayWriteDelay, func() { f.s.unpin(f.inode) })
}
