package bucket

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// UnknownSize is the size of a body that is read until its end.
const UnknownSize = -1

// Staged is the data of a future object, on stable storage on every replica. The caller must call
// Discard, which does nothing after a successful Publish.
type Staged struct {
	b    *Bucket
	key  string
	file *file // nil for no data, and once the file is published or discarded
	size uint64
}

// Size returns the number of bytes.
func (s *Staged) Size() uint64 { return s.size }

// Publish makes the data the current object of its key. It fills in the bucket, key, inode and size
// of m. If ctx ends first, the outcome is unknown.
func (s *Staged) Publish(ctx context.Context, m wire.PutObject) (*wire.BucketObject, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	m.BucketRef, m.Key, m.Size, m.Inode = s.b.timedRef(), s.key, s.size, 0
	if s.file != nil {
		m.Inode = s.file.inode
	}
	out, err := s.b.object(ctx, &m)
	if err == nil {
		s.Discard()
	}
	return out, err
}

// Discard releases the file, which deletes the data unless it was published. A published file needs the
// release too, because a concurrent hello may have reported it as open again.
func (s *Staged) Discard() {
	if s.file != nil {
		s.b.s.unpin(s.file.inode)
		s.file = nil
	}
}

// stageFiles creates staged files in the pool of a directory. It waits for the reply as long as the
// session lasts, because the masters keep the files until the session releases them.
func (b *Bucket) stageFiles(dir string, m *wire.StageFiles) ([]*file, error) {
	m.BucketRef, m.Directory = b.ref, dir
	var r wire.StageFilesReply
	err := b.s.do(b.s.ctx, b.cred, m, &r)
	if err != nil {
		if b.s.ctx.Err() != nil {
			err = ashlar.E("stage files", ashlar.NoSession, "", err)
		}
		return nil, err
	}
	files := make([]*file, len(r.Files))
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	if r.SeveralPools {
		b.s.severalPools[b.ref.Name] = true
	} else {
		delete(b.s.severalPools, b.ref.Name)
	}
	for n, f := range r.Files {
		b.s.open[f.Inode]++
		files[n] = b.s.newFile(f.Inode, writeRef(f.Data, r.Hint, r.UID, r.GID))
	}
	return files, nil
}

// writeRef gives the chunks a private mode, because the mode of the object is not known yet. A rebuild from disks uses it.
func writeRef(data wire.Object, hint string, uid, gid uint32) object.Ref {
	return object.Ref{Object: data, Hint: hint, UID: uid, GID: gid, Mode: 0o600, Unsynced: new(object.Unsynced)}
}

// stage creates one staged file for a key.
func (b *Bucket) stage(ctx context.Context, key string, m wire.StageFiles) (*file, error) {
	type result struct {
		files []*file
		err   error
	}
	m.Count = 1
	dir, _ := path.Split(key)
	done := make(chan result)
	go func() {
		files, err := b.stageFiles(dir, &m)
		select {
		case done <- result{files, err}:
		case <-ctx.Done():
			for _, f := range files {
				b.s.unpin(f.inode)
			}
		}
	}()
	select {
	case r := <-done:
		if r.err != nil {
			return nil, r.err
		}
		return r.files[0], nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Write stores a body for a key. The body must have size bytes, unless that is UnknownSize. Write
// reads it up to io.EOF, so a reader that verifies a digest can fail there. An error of the body is
// returned unchanged.
func (b *Bucket) Write(ctx context.Context, key string, body io.Reader, size int64) (*Staged, error) {
	return b.writeNamed(ctx, key, key, body, size)
}

// writeNamed is Write with the name that a rebuild from disks gives to the file.
func (b *Bucket) writeNamed(ctx context.Context, key, name string, body io.Reader, size int64) (*Staged, error) {
	s := &Staged{b: b, key: key}
	var err error
	switch {
	case size == 0:
		return s, expectEnd(body)
	case size > 0 && size <= smallMax:
		s.file, err = b.spare(ctx, key)
	default:
		s.file, err = b.stage(ctx, key, wire.StageFiles{Size: uint64(max(size, 0)), Wide: size == UnknownSize})
	}
	if err != nil {
		return nil, err
	}
	s.file.name(name)
	if s.size, err = s.file.write(ctx, body, 0, size); err != nil {
		s.file.abandon()
		return nil, err
	}
	return s, nil
}

// smallMax is the largest object that takes a spare file. Those have one chunk, and share a
// placement group.
const smallMax = ashlar.ChunkSizeMin

var errLongBody = errors.New("the uploaded data is longer than the size that the request declared")

func expectEnd(body io.Reader) error {
	var one [1]byte
	switch _, err := io.ReadFull(body, one[:]); {
	case err == nil:
		return errLongBody
	case err == io.EOF:
		return nil
	default:
		return err
	}
}

// fill reads until p is full or the body ends.
func fill(body io.Reader, p []byte) (n int, end bool, err error) {
	for n < len(p) && err == nil {
		var k int
		k, err = body.Read(p[n:])
		n += k
	}
	if err == io.EOF {
		return n, true, nil
	}
	return n, false, err
}

// readPiece reads the next piece of a body that has left bytes to go. It makes sure that a body of
// a known size ends after its last piece, before that is written.
func readPiece(body io.Reader, left int64) (p []byte, last bool, err error) {
	want := int(pieceSize)
	if left >= 0 {
		want = int(min(left, int64(want)))
	}
	p = buffers.Get(want)
	n, last, err := fill(body, p)
	switch {
	case err != nil:
	case last && int64(n) < left:
		err = io.ErrUnexpectedEOF
	case !last && int64(n) == left:
		last, err = true, expectEnd(body)
	}
	if err != nil {
		buffers.Put(p)
		return nil, false, err
	}
	return p[:n], last, nil
}

// write stores a body at off and syncs it. It returns the number of bytes.
func (f *file) write(ctx context.Context, body io.Reader, off uint64, size int64) (uint64, error) {
	p, last, err := readPiece(body, size)
	if err != nil {
		return 0, err
	}
	if last { // one request writes and syncs it
		defer buffers.Put(p)
		if len(p) == 0 {
			return 0, nil
		}
		return uint64(len(p)), f.writeAt(ctx, p, off, wire.WriteSync)
	}
	end, err := f.writePieces(ctx, p, body, off, size)
	if err != nil {
		return 0, err
	}
	return end - off, f.sync(ctx, end)
}

// writePieces writes a first piece and the rest of a body, several pieces at a time.
func (f *file) writePieces(ctx context.Context, p []byte, body io.Reader, off uint64, left int64) (end uint64, err error) {
	shared := f.s.store.pieces
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transferPieces)
	for last := false; ; {
		piece, at := p, off
		write := func() error {
			defer buffers.Put(piece)
			if len(piece) == 0 {
				return nil
			}
			return f.writeAt(ctx, piece, at, 0)
		}
		if off += uint64(len(p)); left > 0 {
			left -= int64(len(p))
		}
		if shared.TryAcquire(1) {
			g.Go(func() error { defer shared.Release(1); return write() })
		} else {
			err = write()
		}
		if last || err != nil || ctx.Err() != nil {
			return off, cmp.Or(g.Wait(), err, incomplete(last))
		}
		if p, last, err = readPiece(body, left); err != nil {
			_ = g.Wait() // the error of the body is the cause
			return 0, err
		}
	}
}

// incomplete returns the error of a transfer that was canceled before its last piece.
func incomplete(last bool) error {
	if last {
		return nil
	}
	return context.Canceled
}

// CloneMin is the smallest object for which Clone is faster than a copy.
const CloneMin = 256 << 10

// Clone stages the data of an object for a key, without copying it. It fails with ErrChanged if the
// source has changed since Head. After CrossVolume or TooManyLinks the caller copies the data.
func (b *Bucket) Clone(ctx context.Context, key string, src *wire.BucketObject) (*Staged, error) {
	s := &Staged{b: b, key: key, size: src.Size}
	if src.Size == 0 {
		return s, nil
	}
	var err error
	s.file, err = b.stage(ctx, key, wire.StageFiles{Source: src.Inode, Content: src.Content})
	if errors.Is(err, ashlar.Conflict) || errors.Is(err, ashlar.Stale) {
		err = ErrChanged
	}
	if err != nil {
		return nil, err
	}
	if err := s.file.sync(ctx, s.size); err != nil {
		s.Discard()
		return nil, err
	}
	return s, nil
}
