package nbd

import (
	"context"
	"slices"
	"sync"
)

// bytewise is a device of which any range of bytes can be read and written. Clients that
// did not ask for the size of its blocks expect that, the Linux kernel for 512 bytes: "a
// server SHOULD support a default minimum block size of 1" (Block size constraints). Of a
// block that is written in part the rest is read first and written with it, and nothing else
// is written there meanwhile.
//
// Other overlapping writes wait for each other too. The first may belong to a broken connection, and must
// not land after its resent copy has been acknowledged and overwritten.
type bytewise struct {
	Device
	mu   sync.Mutex
	busy []region
}

// region is whole blocks that are being written.
type region struct {
	off, end uint64
	part     bool          // the rest of a block is written again
	freed    chan struct{} // closed at the end; nil unless somebody waits
}

// whole widens a range to whole blocks.
func (b *bytewise) whole(off, n uint64) (from, to uint64) {
	size := uint64(b.BlockSize())
	return off &^ (size - 1), (off + n + size - 1) &^ (size - 1)
}

// occupy begins to write to a range, when nothing is written that must not mix with it.
func (b *bytewise) occupy(ctx context.Context, off, n uint64) (region, error) {
	from, to := b.whole(off, n)
	g := region{off: from, end: to, part: from != off || to != off+n}
	for {
		b.mu.Lock()
		at := slices.IndexFunc(b.busy, func(o region) bool { return g.off < o.end && o.off < g.end })
		if at < 0 {
			b.busy = append(b.busy, g)
			b.mu.Unlock()
			return g, nil
		}
		o := &b.busy[at]
		if o.freed == nil {
			o.freed = make(chan struct{})
		}
		freed := o.freed
		b.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
			return g, ctx.Err()
		}
	}
}

// vacate ends what occupy began.
func (b *bytewise) vacate(g region) {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := slices.IndexFunc(b.busy, func(o region) bool { return o.off == g.off && o.end == g.end && o.part == g.part })
	if freed := b.busy[at].freed; freed != nil {
		close(freed)
	}
	last := len(b.busy) - 1
	b.busy[at], b.busy[last] = b.busy[last], region{}
	b.busy = b.busy[:last]
}

// pieces calls whole for the whole blocks in a range, and part for what there is of others,
// with the block and where in it that begins.
func (b *bytewise) pieces(off, n uint64, whole func(off, n uint64) error, part func(block, at, n uint64) error) error {
	size := uint64(b.BlockSize())
	for end := off + n; off < end; {
		at, n := off%size, (end-off)&^(size-1)
		var err error
		if at == 0 && n > 0 {
			err = whole(off, n)
		} else {
			n = min(size-at, end-off)
			err = part(off-at, at, n)
		}
		if err != nil {
			return err
		}
		off += n
	}
	return nil
}

func (b *bytewise) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if from, to := b.whole(off, uint64(len(p))); to-from == uint64(len(p)) {
		return b.Device.ReadAt(ctx, p, off)
	}
	return b.pieces(off, uint64(len(p)), func(at, n uint64) error {
		return b.Device.ReadAt(ctx, p[at-off:][:n], at)
	}, func(block, at, n uint64) error {
		whole := make([]byte, b.BlockSize())
		err := b.Device.ReadAt(ctx, whole, block)
		copy(p[block+at-off:][:n], whole[at:])
		return err
	})
}

func (b *bytewise) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	g, err := b.occupy(ctx, off, uint64(len(p)))
	if err != nil {
		return err
	}
	defer b.vacate(g)
	if !g.part {
		return b.Device.WriteAt(ctx, p, off, sync)
	}
	return b.pieces(off, uint64(len(p)), func(at, n uint64) error {
		return b.Device.WriteAt(ctx, p[at-off:][:n], at, sync)
	}, func(block, at, n uint64) error {
		return b.writePartial(ctx, block, at, p[block+at-off:][:n], sync)
	})
}

// writePartial writes a part of a block.
func (b *bytewise) writePartial(ctx context.Context, block, at uint64, p []byte, sync bool) error {
	whole := make([]byte, b.BlockSize())
	if err := b.Device.ReadAt(ctx, whole, block); err != nil {
		return err
	}
	copy(whole[at:], p)
	return b.Device.WriteAt(ctx, whole, block, sync)
}

func (b *bytewise) Zero(ctx context.Context, off, n uint64) error {
	return b.zero(ctx, off, n, false)
}

func (b *bytewise) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	for _, r := range ranges {
		if err := b.zero(ctx, r[0], r[1]-r[0], true); err != nil {
			return err
		}
	}
	return nil
}

func (b *bytewise) zero(ctx context.Context, off, n uint64, sync bool) error {
	g, err := b.occupy(ctx, off, n)
	if err != nil {
		return err
	}
	defer b.vacate(g)
	return b.pieces(off, n, func(off, n uint64) error {
		if sync {
			return b.Device.ZeroSync(ctx, [2]uint64{off, off + n})
		}
		return b.Device.Zero(ctx, off, n)
	}, func(block, at, n uint64) error {
		return b.writePartial(ctx, block, at, nothing[:n], sync)
	})
}

func (b *bytewise) Data(ctx context.Context, off, n uint64) ([][2]uint64, error) {
	from, to := b.whole(off, n)
	runs, err := b.Device.Data(ctx, from, to-from)
	out := runs[:0]
	for _, r := range runs {
		if r = [2]uint64{max(r[0], off), min(r[1], off+n)}; r[0] < r[1] {
			out = append(out, r)
		}
	}
	return out, err
}
