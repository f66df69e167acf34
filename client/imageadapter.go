package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ashlarfs/ashlar"
)

// ImageIO adapts an [Image] to [io.ReaderAt] and [io.WriterAt]. Offsets and lengths need not be
// aligned, but whole blocks are faster: a partial block needs a read before the write.
type ImageIO struct {
	ctx   context.Context
	image *Image
}

// IO returns an adapter whose calls use ctx. Its writes are durable after [Image.Sync].
func (i *Image) IO(ctx context.Context) *ImageIO { return &ImageIO{ctx, i} }

// Size returns the size of the image in bytes, for example for [io.NewSectionReader].
func (a *ImageIO) Size() int64 { return int64(a.image.Size()) }

// ReadAt implements [io.ReaderAt]. It returns io.EOF if the range exceeds the image.
func (a *ImageIO) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, ashlar.E("read", ashlar.Invalid, "", errors.New("the offset in the image must not be negative"))
	}
	inside := p[:min(int64(len(p)), max(a.Size()-off, 0))]
	n, err := a.split(inside, uint64(off), a.image.ReadAt, a.readPart)
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// WriteAt implements [io.WriterAt]. If the range exceeds the image, it writes nothing and fails with
// ashlar.Range.
func (a *ImageIO) WriteAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, ashlar.E("write", ashlar.Invalid, "", errors.New("the offset in the image must not be negative"))
	}
	if size := a.Size(); int64(len(p)) > size-off {
		return 0, ashlar.E("write", ashlar.Range, "", fmt.Errorf("the range of %d bytes at offset %d extends past the image size of %d bytes", len(p), off, size))
	}
	write := func(ctx context.Context, p []byte, off uint64) error { return a.image.WriteAt(ctx, p, off, false) }
	return a.split(p, uint64(off), write, a.writePart)
}

// blockFunc reads or writes a range of an image.
type blockFunc func(ctx context.Context, p []byte, off uint64) error

// split calls whole for the aligned middle of a range, and part for a partial block at either end.
// It returns the number of bytes that were transferred.
func (a *ImageIO) split(p []byte, off uint64, whole, part blockFunc) (done int, err error) {
	block := uint64(a.image.BlockSize())
	for done < len(p) {
		left := uint64(len(p) - done)
		n, transfer := left-left%block, whole
		if off%block != 0 || left < block {
			n, transfer = min(left, block-off%block), part
		}
		if err := transfer(a.ctx, p[done:][:n], off); err != nil {
			return done, err
		}
		done, off = done+int(n), off+n
	}
	return done, nil
}

// readBlock returns the block that contains off, and the position of off in it.
func (a *ImageIO) readBlock(ctx context.Context, off uint64) (block []byte, at uint64, err error) {
	block = make([]byte, a.image.BlockSize())
	at = off % uint64(len(block))
	return block, at, a.image.ReadAt(ctx, block, off-at)
}

func (a *ImageIO) readPart(ctx context.Context, p []byte, off uint64) error {
	block, at, err := a.readBlock(ctx, off)
	copy(p, block[at:])
	return err
}

// writePart uses compare-and-write, so that concurrent writes to other bytes of the block survive.
func (a *ImageIO) writePart(ctx context.Context, p []byte, off uint64) error {
	for {
		old, at, err := a.readBlock(ctx, off)
		if err != nil {
			return err
		}
		changed := bytes.Clone(old)
		copy(changed[at:], p)
		if equal, err := a.image.CompareAndWrite(ctx, old, changed, off-at); equal || err != nil {
			return err
		}
	}
}
