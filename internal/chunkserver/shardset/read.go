package shardset

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// readHedge is how long a read waits for a shard before it also decodes from others.
	readHedge = 100 * time.Millisecond
	// readTimeout limits a Read, and attemptTimeout its use of one map.
	readTimeout    = 5 * time.Second
	attemptTimeout = 4 * time.Second
	// describeTimeout is how long a read waits for the layout from one holder.
	describeTimeout = time.Second
)

// Read fills dst with the blocks of a chunk from offset off. It returns the indexes of the blocks in dst
// that the stripe does not contain or that are definitely lost, and zeroes them. It fails with NotReady
// if a disk that it cannot reach may have a needed shard.
func (c *Client) Read(ctx context.Context, ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error) {
	if !stripe.Valid(ref.ID) {
		return nil, ashlar.E("read", ashlar.Invalid, ref.ID.String(), errors.New("the stripe's ID is invalid"))
	}
	deadline := c.cfg.Clock.Now().Add(readTimeout)
	limited := func(limit time.Duration) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, min(limit, deadline.Sub(c.cfg.Clock.Now())))
	}
	v := c.reporter.view.Load()
	for {
		lost := true
		if v != nil {
			attempt, cancel := limited(attemptTimeout)
			missing, lost, err = c.readWith(attempt, v, ref, off, dst)
			cancel()
		}
		if err == nil && !lost || err != nil && ashlar.KindOf(err) != ashlar.NotReady {
			return missing, err
		}
		// The shards may have moved. A failure counts only if the map was still current afterwards.
		refresh, cancel := limited(readTimeout)
		next, refreshErr := c.reporter.refresh(refresh)
		cancel()
		if refreshErr != nil {
			return nil, notReady("read", ref.ID, errors.Join(err, refreshErr))
		}
		if next == v {
			return missing, err
		}
		v = next
	}
}

// DataBytes returns the uncompressed size of a stripe's blocks, from the layout in any shard. It returns 0 if
// no holder has an intact layout.
func (c *Client) DataBytes(ctx context.Context, id wire.StripeID) (int, error) {
	v, err := c.reporter.current(ctx)
	if err != nil {
		return 0, err
	}
	set := cmp.Or(v.set(id.Set), &wire.ShardSet{Unsettled: !v.Settled})
	info, err := c.newSource(v, set, id).describe(ctx, readTimeout)
	if err != nil {
		return 0, notReady("describe", id, err)
	}
	if info == nil {
		return 0, nil
	}
	return stripe.DataBytes(info.Layout), nil
}

// readWith is one attempt of Read. lost says that some of the missing blocks belong to the stripe.
func (c *Client) readWith(ctx context.Context, v *view, ref wire.StripeRef, off uint32, dst []byte) (missing []int, lost bool, err error) {
	set := v.set(ref.ID.Set)
	if set == nil && !v.Settled {
		return nil, false, notReady("read", ref.ID, errors.New("no disk has reported the shard set yet"))
	}
	if set == nil {
		set = new(wire.ShardSet) // without holders
	}
	source := c.newSource(v, set, ref.ID)
	if len(ref.Layout) == 0 {
		info, err := source.describe(ctx, describeTimeout)
		if err != nil {
			return nil, false, notReady("read", ref.ID, err)
		}
		if lost = info == nil; !lost {
			ref.Layout = info.Layout
		}
	}
	missing, lostPages, err := readBlocks(ctx, source.fetcher(), &c.decompressor, ref, off, dst)
	return missing, lost || lostPages, err
}

// readBlocks is Read for a reference with a layout.
func readBlocks(ctx context.Context, f *fetcher, d *stripe.Decompressor, ref wire.StripeRef, off uint32, dst []byte) (missing []int, lost bool, err error) {
	plan, err := stripe.NewPlan(ref, off, len(dst))
	if err != nil {
		return nil, false, err
	}
	pages := dst
	if !plan.Direct {
		pages = buffers.Get(plan.Len)
		defer buffers.Put(pages)
	}
	lostPages, err := f.fetch(ctx, stripe.GeometryOf(ref.ID).Extents(plan.Off, plan.Len), pages)
	if err != nil {
		return nil, false, notReady("read", ref.ID, err)
	}
	if !plan.Direct || len(lostPages) > 0 {
		missing, err = plan.Unpack(d, dst, pages, lostPages)
	}
	return missing, len(lostPages) > 0, err
}
