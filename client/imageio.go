package client

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
)

// errMiscompare skips the sync of a CompareAndWrite that wrote nothing.
var errMiscompare = errors.New("the data differs")

// Size returns the size of the image in bytes. The size changes when any client resizes the image.
func (i *Image) Size() uint64 { return i.d.Size() }

// BlockSize returns the size of a logical block in bytes, 512 or 4096.
func (i *Image) BlockSize() uint32 { return i.d.BlockSize() }

// ReadAt reads len(p) bytes at offset off. Blocks that were never written read as zeros.
func (i *Image) ReadAt(ctx context.Context, p []byte, off uint64) error {
	return i.unlessReplaced(i.d.ReadAt(ctx, p, off))
}

// unlessReplaced returns the error of a read, or an error if the read has seen data that the image has lost.
func (i *Image) unlessReplaced(err error) error {
	if err == nil && i.replaced.Load() {
		return ashlar.E("read image", ashlar.Stale, i.Info().Name, errors.New("a rollback or import has replaced the image's data; open the image again"))
	}
	return err
}

// WriteAt writes p at offset off to every in-sync replica. If sync is set, it also waits until the
// data is on stable storage. Canceling ctx does not abort a write that has started. WriteAt does
// not use p after it returns.
func (i *Image) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	sync = sync || i.writeThrough
	if f, isFile := i.d.(*fileDevice); isFile && sync { // it syncs the whole file, and so can find a loss
		return f.answer(f.ctx, i.durably(f.ctx, func() error {
			return i.write(true, func() error { return f.WriteAt(ctx, p, off, false) })
		}))
	}
	return i.write(sync, func() error { return i.d.WriteAt(ctx, p, off, sync) })
}

// CompareAndWrite writes new at offset off if the data there equals old. Otherwise it writes
// nothing and returns false. Both slices must have the same length. The operation is atomic with
// respect to other writes through this Image.
func (i *Image) CompareAndWrite(ctx context.Context, old, new []byte, off uint64) (equal bool, err error) {
	swap := func() error {
		return i.write(false, func() (err error) {
			equal, err = i.d.CompareAndWrite(ctx, old, new, off)
			return err
		})
	}
	if !i.writeThrough {
		err = swap()
		return equal, err
	}
	err = i.durably(ctx, func() error {
		if err := swap(); err != nil || equal {
			return err
		}
		return errMiscompare
	})
	if errors.Is(err, errMiscompare) {
		return false, nil
	}
	return equal, err
}

// Zero sets the range [off, off+n) to zeros. It frees the space of every whole 4 KiB block in the
// range, like a discard (TRIM).
func (i *Image) Zero(ctx context.Context, off, n uint64) error {
	if i.writeThrough {
		return i.ZeroSync(ctx, [2]uint64{off, off + n})
	}
	return i.zero(ctx, off, n)
}

func (i *Image) zero(ctx context.Context, off, n uint64) error {
	return i.write(false, func() error { return i.d.Zero(ctx, off, n) })
}

// ZeroSync is like [Image.Zero] for ranges that are pairs of start and end offset. It also waits until the
// zeros are on stable storage. If it finds that earlier writes may be lost, the next [Image.Sync] still fails.
func (i *Image) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	return i.durably(ctx, func() error {
		for _, r := range ranges {
			if err := i.zero(ctx, r[0], r[1]-r[0]); err != nil {
				return err
			}
		}
		return nil
	})
}

// Sync waits until all written data is on stable storage.
//
// If all replicas have lost power since a write that was not synced, Sync fails once with [ashlar.IO].
// That includes the writes of an earlier owner, if it ran on this machine since its last boot or
// had set [OpenImage.Remote].
func (i *Image) Sync(ctx context.Context) error {
	if i.intent == nil {
		return i.d.Sync(ctx)
	}
	return i.intent.Sync(ctx)
}

// Data returns the allocated byte ranges within [off, off+n) as pairs of start and end offset, in
// ascending order. The gaps between the ranges read as zeros.
func (i *Image) Data(ctx context.Context, off, n uint64) ([][2]uint64, error) {
	runs, err := i.d.Data(ctx, off, n)
	return runs, i.unlessReplaced(err)
}

// Ended returns a channel that is closed when the image can no longer be used, because it was
// closed or the session expired.
func (i *Image) Ended() <-chan struct{} { return i.d.Ended() }
