package shardset

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listBuffer is the number of entries that a listing requests from all disks together.
const listBuffer = 1 << 15

// Listed describes the shards of one stripe.
type Listed struct {
	ID            wire.StripeID
	Live, Retired uint16 // bit masks of positions
	RetiredAt     int64  // the latest retirement of a shard, in Unix seconds
	Partial       bool   // a live shard has lost pages
	ShortOfSpace  bool   // a holder of a retired shard has less than 15 % free
}

// List visits each stripe of a group once, in the order of the IDs. It stops at the first error of visit.
// complete is false if a holder did not answer, or if a set may have unknown holders.
func (c *Client) List(ctx context.Context, pool uint32, group ashlar.PGID, visit func(Listed) error) (complete bool, err error) {
	v, err := c.reporter.current(ctx)
	if err != nil {
		return false, err
	}
	var holders []wire.ShardHolder
	complete = true
	for i := range v.Sets {
		if set := &v.Sets[i]; set.Pool == pool {
			holders = append(holders, activeHolders(set)...)
			complete = complete && !set.Unsettled
		}
	}
	l := c.newListing(v, holders, wire.ListShards{Pool: pool, Group: group})
	err = l.each(ctx, func(shards []listedShard) error {
		out := Listed{ID: shards[0].Stripe}
		for _, s := range shards {
			if s.RetiredAt == 0 {
				out.Live, out.Partial = out.Live|1<<s.Position, out.Partial || s.Partial
				continue
			}
			out.Retired |= 1 << s.Position
			out.RetiredAt = max(out.RetiredAt, s.RetiredAt)
			out.ShortOfSpace = out.ShortOfSpace || s.shortOfSpace
		}
		return visit(out)
	})
	return complete && err == nil && len(l.failed) == 0, err
}

// listing merges the paged lists of several disks.
type listing struct {
	client  *Client
	view    *view
	cursors []*listCursor
	failed  map[ashlar.DiskID]error // the disks whose lists have broken off
	waited  time.Duration           // for the requests that have failed
}

// listCursor is the position in the list of one disk.
type listCursor struct {
	request wire.ListShards
	page    wire.ShardList // the entries that are not visited yet
}

// listedShard is a shard file of a holder.
type listedShard struct {
	wire.ShardEntry
	disk         ashlar.DiskID
	shortOfSpace bool
}

func (c *Client) newListing(v *view, holders []wire.ShardHolder, request wire.ListShards) *listing {
	disks := map[ashlar.DiskID]bool{}
	for _, h := range holders {
		disks[h.Disk] = true
	}
	l := &listing{client: c, view: v, failed: map[ashlar.DiskID]error{}}
	for _, d := range slices.Sorted(maps.Keys(disks)) {
		request.Disk, request.Limit = d, uint32(min(wire.StripeListMax, max(256, listBuffer/len(disks))))
		l.cursors = append(l.cursors, &listCursor{request: request, page: wire.ShardList{More: true}})
	}
	return l
}

// each visits the shards of one stripe at a time. visit must not keep the slice.
func (l *listing) each(ctx context.Context, visit func([]listedShard) error) error {
	var shards []listedShard
	for {
		if l.fill(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
		if len(l.cursors) == 0 {
			return nil
		}
		next := slices.MinFunc(l.cursors, func(a, b *listCursor) int { return a.page.Shards[0].Stripe.Compare(b.page.Shards[0].Stripe) })
		id := next.page.Shards[0].Stripe
		shards = shards[:0]
		for _, c := range l.cursors {
			for ; len(c.page.Shards) > 0 && c.page.Shards[0].Stripe == id; c.page.Shards = c.page.Shards[1:] {
				e := c.page.Shards[0]
				if l.view.duty(c.request.Disk, id.Set, e.Position).Role != 0 {
					shards = append(shards, listedShard{e, c.request.Disk, c.page.ShortOfSpace})
				}
			}
		}
		if len(shards) > 0 {
			if err := visit(shards); err != nil {
				return err
			}
		}
	}
}

// fill fetches the next page for each exhausted cursor, and drops the cursors that have ended.
func (l *listing) fill(ctx context.Context) {
	var empty []*listCursor
	for _, c := range l.cursors {
		if len(c.page.Shards) == 0 && c.page.More {
			empty = append(empty, c)
		}
	}
	if len(empty) > 0 {
		began := l.client.cfg.Clock.Now()
		errs := parallel.Map(ctx, callTimeout, empty, func(ctx context.Context, c *listCursor) error {
			return l.client.call(ctx, l.view, c.request.Disk, &c.request, &c.page)
		})
		if errors.Join(errs...) != nil {
			l.waited += l.client.cfg.Clock.Now().Sub(began)
		}
		for i, c := range empty {
			if errs[i] != nil {
				l.failed[c.request.Disk], c.page = errs[i], wire.ShardList{}
			} else if n := len(c.page.Shards); n > 0 {
				c.request.After = c.page.Shards[n-1].Stripe
			}
		}
	}
	l.cursors = slices.DeleteFunc(l.cursors, func(c *listCursor) bool { return len(c.page.Shards) == 0 })
}
