package bucket

import (
	"context"
	"errors"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ErrChanged is the error of a read or a clone whose file another protocol has changed meanwhile.
var ErrChanged = errors.New("the object changed while it was being read")

// openAttemptsMax bounds how often Open starts again because the object has changed.
const openAttemptsMax = 8

// Reader reads a range of one version. It continues if the object is replaced or deleted. It fails
// with ErrChanged if the file is changed in place, and never returns bytes of another content.
type Reader struct {
	// Object is the version that is read.
	Object *wire.BucketObject

	ctx       context.Context
	cancel    context.CancelFunc
	file      *file
	pinned    bool
	next, end uint64   // the range that no piece has been started for
	ahead     []*piece // in order
	current   *piece
	rest      []byte // of current
}

// piece is a read in progress.
type piece struct {
	buf    []byte
	shared bool // it counts towards Store.pieces
	done   chan struct{}
	err    error
}

// Open looks up a version and begins to read it. choose gets its metadata and returns the range to
// read, which must lie within the object. An error of choose is returned unchanged. If the object
// changes before the first bytes are read, Open starts again and calls choose again.
func (b *Bucket) Open(ctx context.Context, m wire.GetObject, choose func(*wire.BucketObject) (off, n uint64, err error)) (*Reader, error) {
	for attempt := 1; ; attempt++ {
		o, err := b.Head(ctx, m)
		if err != nil {
			return nil, err
		}
		off, n, err := choose(o)
		if err != nil {
			return nil, err
		}
		r := &Reader{Object: o, next: off, end: off + n, file: b.s.newFile(o.Inode, object.Ref{Object: o.Data})}
		r.ctx, r.cancel = context.WithCancel(ctx)
		if err = r.begin(attempt > 1); err == nil {
			return r, nil
		}
		r.Close()
		if !errors.Is(err, ErrChanged) || attempt == openAttemptsMax {
			return nil, err
		}
	}
}

// begin reads the first piece. A read of one piece pins the file only if it is contended.
func (r *Reader) begin(contended bool) error {
	if r.next == r.end {
		return nil
	}
	if contended || r.end-r.next > pieceSize {
		if err := r.file.s.pin(r.ctx, r.file.inode); errors.Is(err, ashlar.Stale) {
			return ErrChanged
		} else if err != nil {
			return err
		}
		r.pinned = true
	}
	return r.advance()
}

// advance replaces the current piece with the next.
func (r *Reader) advance() error {
	r.free(r.current)
	r.current = nil
	if len(r.ahead) == 0 && r.next == r.end {
		return io.EOF
	}
	var own func()
	if len(r.ahead) == 0 {
		own = r.start(false)
	}
	for r.next < r.end && len(r.ahead) < transferPieces && r.file.s.store.pieces.TryAcquire(1) {
		go r.start(true)()
	}
	if own != nil {
		own()
	}
	p := r.ahead[0]
	if <-p.done; p.err != nil {
		return p.err
	}
	r.ahead, r.current, r.rest = r.ahead[1:], p, p.buf
	return nil
}

// start queues the next piece, and returns the function that reads it.
func (r *Reader) start(shared bool) func() {
	off := r.next
	n := r.end - off
	if n > pieceSize {
		n = pieceSize - off%pieceSize
	}
	p := &piece{buf: buffers.Get(int(n)), shared: shared, done: make(chan struct{})}
	r.next, r.ahead = off+n, append(r.ahead, p)
	return func() {
		defer close(p.done)
		p.err = r.readVerified(p.buf, off)
	}
}

// readVerified fills p, and then makes sure that the file has not changed. A mount raises the
// content version before it writes, and a deleted layer reads as zeros.
func (r *Reader) readVerified(p []byte, off uint64) error {
	f := r.file
	for pause := newBackoff(); ; {
		ref := f.ref.Load()
		readErr := f.read(r.ctx, ref, p, off)
		e, err := f.refresh(r.ctx)
		switch {
		case errors.Is(err, ashlar.Stale) || err == nil && e.Attr.Version != r.Object.Content:
			return ErrChanged
		case err != nil:
			return err
		case e.Object.Layer != ref.Layer || e.Object.Gen != ref.Gen:
		case !errors.Is(readErr, ashlar.WrongGeneration):
			return readErr
		case !pause.Wait(r.ctx, f.s.store.conf.Clock): // a clone or a truncation is in progress
			return r.ctx.Err()
		}
	}
}

func (r *Reader) free(p *piece) {
	if p == nil {
		return
	}
	buffers.Put(p.buf)
	if p.shared {
		r.file.s.store.pieces.Release(1)
	}
}

func (r *Reader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if err := r.advance(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// WriteTo implements io.WriterTo. It does not copy the data.
func (r *Reader) WriteTo(w io.Writer) (total int64, err error) {
	for err == nil {
		if len(r.rest) == 0 {
			if err = r.advance(); err == io.EOF { //nolint:errorlint // advance returns io.EOF unwrapped
				return total, nil
			}
			continue
		}
		var n int
		n, err = w.Write(r.rest)
		total, r.rest = total+int64(n), r.rest[n:]
	}
	return total, err
}

// Close releases the buffers and the file. It must be called once.
func (r *Reader) Close() {
	r.cancel()
	for _, p := range r.ahead {
		<-p.done
		r.free(p)
	}
	r.free(r.current)
	r.ahead, r.current, r.rest, r.next = nil, nil, nil, r.end
	if r.pinned {
		r.file.s.unpin(r.file.inode)
	}
}
