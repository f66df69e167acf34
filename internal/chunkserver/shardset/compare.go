package shardset

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// rebuildParallel is the number of shards that a disk rebuilds at a time.
	rebuildParallel = 4
	// listingShare keeps repeated comparisons from spending more than a tenth of the time on lists.
	listingShare = 10
)

var (
	errTooFewLists = errors.New("too few holders of the shard set have listed their shards")
	errBlocked     = errors.New("some stripes have too few reachable shards")
	errSetChanged  = errors.New("the shard set has changed")
)

// fill runs the comparisons that are due. The filling positions come first.
func (d *disk) fill(ctx context.Context) {
	for _, role := range []wire.HolderRole{wire.HolderFilling, wire.HolderComplete} {
		for _, old := range d.reporter.view.Load().duties[d.ID] {
			if old.Role != role {
				continue
			}
			v := d.reporter.view.Load()
			if duty := v.duty(d.ID, old.set.ID, old.Position); duty.Role == role && ctx.Err() == nil {
				(&comparison{disk: d, view: v, duty: duty}).runIfDue(ctx)
			}
		}
	}
}

// comparison is one attempt of a member to find and rebuild the shards that it lacks.
type comparison struct {
	disk *disk
	view *view
	duty duty

	waited time.Duration // for holders that did not answer

	mu      sync.Mutex
	blocked uint64
}

func (c *comparison) update(f func(*slotState)) { c.disk.update(c.duty.slot(), f) }

func (c *comparison) runIfDue(ctx context.Context) {
	d, set := c.disk, c.duty.set
	var before slotState
	c.update(func(s *slotState) { before = *s })
	began, vanished := d.clock.Now(), d.vanished(c.duty.slot())
	requests := before.requests + vanished.Shards
	if !before.compare.due(began, set.Epoch, c.duty.Role == wire.HolderFilling, requests) {
		return
	}
	if before.report.MissingBytes > 0 && d.Spend(ctx, set.Pool, 0, 0) != nil {
		return // the repair is paused
	}
	missing, err := c.measure(ctx, vanished)
	listed := d.clock.Now().Sub(began) - c.waited // a timeout is no work, and must not delay the next attempt
	if missing {
		err = c.rebuildAll(ctx)
	}
	if h := d.store.Holding(set.ID, c.duty.Position); err == nil && h != nil && c.duty.Role == wire.HolderFilling {
		err = h.Sync()
	}
	c.update(func(s *slotState) {
		now, next := d.clock.Now(), &s.compare
		next.record(now, err == nil || next.triedIn != set.Epoch, min(listingShare*listed, 10*time.Minute))
		next.triedIn, next.succeeded, next.at, next.requests = set.Epoch, err == nil, now, requests
		if s.report.Blocked = c.blocked; err == nil {
			s.report.CompleteIn, s.report.MissingBytes = set.Epoch, 0
		}
	})
	switch {
	case err == nil && c.duty.Role == wire.HolderFilling:
		signal(d.reporter.wake)
	case err != nil:
		d.log.Debug("cannot complete a position of a shard set; retrying", "position", c.duty.slot(), "err", err)
	}
}

// measure reports the size of the missing shards. It returns whether there are any. The result includes
// the shards that had vanished before the call.
func (c *comparison) measure(ctx context.Context, vanished shardstore.Vanished) (missing bool, err error) {
	var bytes, fresh uint64
	err = c.eachMissing(ctx, func(from *holderSource) error {
		bytes += uint64(from.id.ShardSize)
		return nil
	})
	c.update(func(s *slotState) {
		if s.report.MissingBytes = bytes; bytes > 0 {
			s.report.CompleteIn = 0
		}
		if err == nil {
			fresh = vanished.Shards - s.measured.Shards
			s.measured, s.unrestored, s.report.Damaged = vanished, s.unrestored+fresh, s.report.Damaged+fresh
		}
	})
	if fresh > 0 {
		c.disk.log.Error("shard files are missing from a disk and will be rebuilt from the other shards", "position", c.duty.slot(), "files", fresh)
	}
	return bytes > 0, err
}

func (c *comparison) rebuildAll(ctx context.Context) error {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(rebuildParallel)
	listErr := c.eachMissing(ctx, func(from *holderSource) error {
		if !sameHolders(c.disk.reporter.view.Load().set(c.duty.set.ID), c.duty.set) {
			return errSetChanged
		}
		workers.Go(func() error { return c.rebuild(ctx, from) })
		return nil
	})
	if err := workers.Wait(); err != nil {
		return err
	}
	if listErr == nil && c.blocked > 0 {
		return errBlocked
	}
	return listErr
}

// rebuild rebuilds one shard. It returns only errors that affect all shards.
func (c *comparison) rebuild(ctx context.Context, from *holderSource) error {
	d, whole, err := c.disk, false, errBlocked
	if c.recoverable(from.holders) {
		whole, err = d.rebuild(ctx, c.duty.slot(), from)
	}
	if err == nil || errors.Is(err, errGone) {
		c.update(func(s *slotState) {
			s.report.MissingBytes -= min(s.report.MissingBytes, uint64(from.id.ShardSize))
			if err == nil && whole && s.unrestored > 0 {
				s.unrestored--
				s.report.Repaired++
			}
		})
		return nil
	}
	if d.stopsRebuilds(ctx, c.duty.set.Pool, err) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked++
	return nil
}

// recoverable reports whether the shards of some holders can yield the member's shard.
func (c *comparison) recoverable(holders []wire.ShardHolder) bool {
	var positions uint16
	for _, h := range holders {
		positions |= 1 << h.Position
	}
	return positions&(1<<c.duty.Position) != 0 || bits.OnesCount16(positions) >= int(c.duty.set.Code.Data)
}

// eachMissing visits the live stripes whose shard the member lacks, with their holders. It omits
// those that are certainly unrecoverable. It fails if the lists may not have shown all stripes.
func (c *comparison) eachMissing(ctx context.Context, visit func(*holderSource) error) error {
	set, holders := c.duty.set, activeHolders(c.duty.set)
	l := c.disk.client.newListing(c.view, holders, wire.ListShards{Set: set.ID, Epoch: set.Epoch})
	err := l.each(ctx, func(shards []listedShard) error {
		if err := l.failed[c.disk.ID]; err != nil {
			return err
		}
		live := slices.ContainsFunc(shards, func(s listedShard) bool { return s.RetiredAt == 0 })
		stored := slices.ContainsFunc(shards, func(s listedShard) bool { return s.disk == c.disk.ID && s.Position == c.duty.Position && !s.Partial })
		if !live || stored {
			return nil
		}
		from := c.disk.client.newSource(c.view, set, shards[0].Stripe)
		from.holders = slices.DeleteFunc(from.holders, func(h wire.ShardHolder) bool {
			if l.failed[h.Disk] != nil {
				from.absent |= 1 << h.Position
			}
			return !slices.ContainsFunc(shards, func(s listedShard) bool { return s.disk == h.Disk && s.Position == h.Position })
		})
		if from.absent == 0 && !c.recoverable(from.holders) {
			return nil
		}
		return visit(from)
	})
	switch c.waited += l.waited; {
	case err != nil:
		return err
	case l.failed[c.disk.ID] != nil:
		return l.failed[c.disk.ID]
	case !c.enoughLists(holders, l.failed):
		return errTooFewLists
	}
	return nil
}

// enoughLists reports whether the holders that answered know all stripes. That needs the lists of k positions,
// not counting the member's own list. Unless every holder has answered, the list of a filling member without
// a source does not count either, because it may be empty.
func (c *comparison) enoughLists(holders []wire.ShardHolder, failed map[ashlar.DiskID]error) bool {
	var answered, silent, complete, sources uint16
	for _, h := range holders {
		switch position := uint16(1) << h.Position; {
		case h == c.duty.ShardHolder:
		case failed[h.Disk] != nil:
			silent |= position
		case h.Role == wire.HolderComplete:
			complete |= position
		case h.Role == wire.HolderSource:
			sources |= position
		default:
			answered |= position
		}
	}
	listed := complete | sources&^silent
	if silent == 0 {
		listed |= answered
	}
	return bits.OnesCount16(listed) >= int(c.duty.set.Code.Data)
}
