package shardset

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// callTimeout limits a request other than a read. A seal reads up to 64 MiB back from a busy disk.
	callTimeout = 30 * time.Second
	// repairQueue is the number of calls of Repair that can wait.
	repairQueue = 256
)

// Client accesses the shards on all nodes. Its methods may be called concurrently.
type Client struct {
	cfg          *Config
	reporter     *reporter
	local        map[ashlar.DiskID]*disk
	suspects     suspects
	decompressor stripe.Decompressor
	repairs      chan wire.StripeID
}

// call sends a request to the node of a disk.
func (c *Client) call(ctx context.Context, v *view, disk ashlar.DiskID, request, reply wire.Message) error {
	addr, ok := v.addrs[disk]
	if !ok {
		return errOutOfService(disk)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.cfg.CallNode(ctx, addr, request, reply)
}

// Store writes a stripe to a set. It returns nil only if all members have sealed their shards in set.Epoch.
// After an error, some shards may exist. List then returns the stripe.
func (c *Client) Store(ctx context.Context, set *wire.ShardSet, id wire.StripeID, e *stripe.Encoded, chunk stripe.Chunk) error {
	if !stripe.Valid(id) || id.Set != set.ID || id.Code != set.Code || id.Code != e.Code || id.ShardSize != e.ShardSize {
		return ashlar.E("store", ashlar.Invalid, id.String(), errors.New("the ID does not match the shard set or the shards"))
	}
	targets, ok := members(set)
	if !ok {
		return notReady("store", id, errors.New("a position of the shard set has no disk"))
	}
	v, err := c.reporter.current(ctx)
	if err != nil {
		return err
	}
	// No member seals before all have their data, so a failure rarely leaves shards behind.
	err = each(ctx, targets, func(ctx context.Context, h wire.ShardHolder) error {
		request := wire.WriteShard{ShardAddr: addrOf(h, id)}
		for request.Data = range e.Pieces(int(h.Position)) {
			if err := c.call(ctx, v, h.Disk, &request, nil); err != nil {
				return err
			}
			request.Off += uint32(len(request.Data))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return each(ctx, targets, func(ctx context.Context, h wire.ShardHolder) error {
		return c.call(ctx, v, h.Disk, &wire.SealShard{ShardAddr: addrOf(h, id), Epoch: set.Epoch, Info: e.Info(chunk)}, nil)
	})
}

// CheckSpare sends a request to each member of a set, and returns the first error.
func (c *Client) CheckSpare(ctx context.Context, set *wire.ShardSet, request wire.CheckSpare) error {
	v, err := c.reporter.current(ctx)
	if err != nil {
		return err
	}
	targets, _ := members(set) // Store fails if one is missing
	return each(ctx, targets, func(ctx context.Context, h wire.ShardHolder) error {
		request := request
		request.Disk = h.Disk
		return c.call(ctx, v, h.Disk, &request, nil)
	})
}

// each calls f for all holders concurrently. The first error cancels the other calls.
func each(ctx context.Context, holders []wire.ShardHolder, f func(context.Context, wire.ShardHolder) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, h := range holders {
		g.Go(func() error { return f(ctx, h) })
	}
	return g.Wait()
}

// Present reports whether every position has a member with a live shard of the stripe.
// It fails if the answer depends on a member that does not reply.
func (c *Client) Present(ctx context.Context, id wire.StripeID) (bool, error) {
	v, err := c.reporter.adopt(ctx, id.Set, 0)
	if err != nil {
		return false, notReady("check", id, err)
	}
	targets, ok := members(v.set(id.Set))
	errs := c.check(ctx, v, targets, id)
	if !ok || slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, ashlar.NotExist) }) {
		return false, nil
	}
	err = cmp.Or(errs...)
	return err == nil, err
}

// Readable reports whether enough complete members to decode a stripe confirm their shards.
func (c *Client) Readable(ctx context.Context, id wire.StripeID) bool {
	v, err := c.reporter.adopt(ctx, id.Set, 0)
	if err != nil {
		return false
	}
	targets, _ := members(v.set(id.Set))
	targets = slices.DeleteFunc(targets, func(h wire.ShardHolder) bool { return h.Role != wire.HolderComplete })
	confirmed := slices.DeleteFunc(c.check(ctx, v, targets, id), func(err error) bool { return err != nil })
	return len(confirmed) >= int(id.Code.Data)
}

func (c *Client) check(ctx context.Context, v *view, holders []wire.ShardHolder, id wire.StripeID) []error {
	return parallel.Map(ctx, callTimeout, holders, func(ctx context.Context, h wire.ShardHolder) error {
		return c.call(ctx, v, h.Disk, &wire.CheckShard{ShardAddr: addrOf(h, id)}, nil)
	})
}

// Repair asks the members that lack a shard of the stripe to compare their lists soon. It does not wait.
func (c *Client) Repair(id wire.StripeID) {
	select {
	case c.repairs <- id:
	default: // the daily comparison finds the shard
	}
}

func (c *Client) repairLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-c.repairs:
			_, _ = c.Present(ctx, id) // an absent member compares when it returns
		}
	}
}

// Retire marks the shards of stripes as deleted, on all holders in service. The shards stay readable.
func (c *Client) Retire(ctx context.Context, ids []wire.StripeID) error {
	return c.change(ctx, wire.ShardRetire, ids)
}

// Reinstate undoes Retire.
func (c *Client) Reinstate(ctx context.Context, ids []wire.StripeID) error {
	return c.change(ctx, wire.ShardReinstate, ids)
}

// Remove deletes the retired shards of stripes, on all holders in service. It keeps live shards.
func (c *Client) Remove(ctx context.Context, ids []wire.StripeID) error {
	return c.change(ctx, wire.ShardRemove, ids)
}

// change returns the first error of a holder in service. The other holders apply the action nevertheless.
func (c *Client) change(ctx context.Context, action wire.ShardAction, ids []wire.StripeID) error {
	v, err := c.reporter.current(ctx)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(ids, changeBatch) {
		byDisk := map[ashlar.DiskID][]wire.StripeID{}
		for _, id := range batch {
			set := v.set(id.Set)
			if set == nil {
				continue
			}
			for _, h := range activeHolders(set) {
				if _, ok := v.addrs[h.Disk]; ok {
					byDisk[h.Disk] = append(byDisk[h.Disk], id)
				}
			}
		}
		errs := parallel.Map(ctx, callTimeout, slices.Sorted(maps.Keys(byDisk)), func(ctx context.Context, d ashlar.DiskID) error {
			return c.call(ctx, v, d, &wire.ChangeShards{Disk: d, Action: action, Stripes: slices.Compact(byDisk[d])}, nil)
		})
		err = cmp.Or(err, cmp.Or(errs...))
	}
	return err
}

// changeBatch is the number of stripes that a hard disk can delete well within callTimeout.
const changeBatch = 512
