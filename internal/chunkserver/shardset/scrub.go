package shardset

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// scrubStep is the time between two steps of the background scrub.
	scrubStep = time.Minute
	// scrubPage is the number of stripes that a scrub lists at a time.
	scrubPage = 1024
)

// Scrubbed is the result of the scrub of one shard.
type Scrubbed struct {
	Bytes             uint64
	Damaged, Repaired uint64 // pages
	Skipped           bool   // the shard, or the rest of the disk, could not be verified
}

// ShardCount estimates the live shards of a local disk, or of all for disk 0.
func (n *Node) ShardCount(disk ashlar.DiskID) (shards uint64) {
	for _, d := range n.reporter.disks {
		if disk == 0 || disk == d.ID {
			shards += d.totals().Shards
		}
	}
	return shards
}

// Scrub verifies and repairs the live shards of a local disk, or of all for disk 0, at full speed.
// It calls done for each shard, from one goroutine per disk.
func (n *Node) Scrub(ctx context.Context, disk ashlar.DiskID, done func(Scrubbed)) {
	var disks sync.WaitGroup
	for _, d := range n.reporter.disks {
		if (disk == 0 || disk == d.ID) && d.awaitRecovery(ctx) && d.Store.Failed() == nil && d.totals().Stored {
			disks.Go(func() { d.scrubAll(ctx, done) })
		}
	}
	disks.Wait()
}

func (d *disk) totals() (sum shardstore.Totals) {
	for _, h := range d.store.Holdings() {
		t := h.Totals()
		sum.Stored, sum.Shards, sum.Bytes = sum.Stored || t.Stored, sum.Shards+t.Shards, sum.Bytes+t.Bytes
	}
	return sum
}

func (d *disk) scrubAll(ctx context.Context, done func(Scrubbed)) {
	_, err := d.reporter.current(ctx) // repairs need the map
	if err == nil {
		_, err = d.walk(ctx, wire.StripeID{}, func(e wire.ShardEntry) bool {
			damaged, err := d.verify(e, ctx.Err)
			result := Scrubbed{Bytes: uint64(e.Stripe.ShardSize), Damaged: uint64(damaged), Skipped: err != nil}
			if damaged > 0 {
				d.log.Warn("a scrub has found a damaged shard", "group", e.Stripe.Group, "stripe", e.Stripe, "position", e.Position, "blocks", result.Damaged)
				if d.repair(ctx, e.Stripe, e.Position) == nil {
					result.Repaired = result.Damaged
				}
			}
			done(result)
			return true
		})
	}
	if err != nil {
		d.log.Warn("cannot finish the scrub of a disk's shards", "err", err)
		done(Scrubbed{Skipped: true})
	}
}

// walk visits the live shards after a stripe, until visit returns false. It returns the last stripe that it
// has visited, or zero at the end of the disk.
func (d *disk) walk(ctx context.Context, after wire.StripeID, visit func(wire.ShardEntry) bool) (wire.StripeID, error) {
	for {
		entries, more, err := d.store.List(shardstore.Query{After: after, Limit: scrubPage})
		if err != nil {
			return after, err
		}
		for _, e := range entries {
			if ctx.Err() != nil {
				return after, ctx.Err()
			}
			if after = e.Stripe; e.RetiredAt == 0 && !visit(e) {
				return after, nil
			}
		}
		if !more {
			return wire.StripeID{}, nil
		}
	}
}

// verify returns the number of damaged pages of a shard, and queues its repair.
func (d *disk) verify(e wire.ShardEntry, pause func() error) (damaged int, err error) {
	sh, err := d.store.Open(e.Stripe, e.Position)
	if errors.Is(err, ashlar.NotExist) {
		return 0, nil // removed since the listing
	}
	if err != nil {
		return 0, err
	}
	defer sh.Close()
	if damaged, err = sh.Verify(pause); damaged > 0 {
		d.noteDamage(sh.ShardEntry)
	}
	return damaged, err
}

// backgroundScrub verifies the shards of a disk once per period of the automatic scrub. It is a token bucket of bytes.
type backgroundScrub struct {
	disk    *disk
	started bool
	cursor  wire.StripeID
	last    clock.Time
	credit  float64
}

func (s *backgroundScrub) step(ctx context.Context) {
	d, now := s.disk, s.disk.clock.Now()
	if !s.started {
		s.started, s.cursor, s.last = true, d.store.ScrubCursor(), now
	}
	elapsed := now.Sub(s.last)
	if obsolete := !s.cursor.IsZero() && !d.totals().Stored; elapsed < scrubStep && !obsolete {
		return
	}
	total := d.totals().Bytes
	s.last = now
	if v := d.reporter.view.Load(); v.ScrubEveryMs > 0 {
		s.credit += min(1000*float64(total)/float64(v.ScrubEveryMs), float64(v.ScrubBandwidth)) * min(elapsed, 10*scrubStep).Seconds()
	}
	if total > 0 && s.credit <= 0 {
		return
	}
	cursor, err := d.walk(ctx, s.cursor, func(e wire.ShardEntry) bool {
		_, _ = d.verify(e, func() error { // an error has failed the disk, or ended ctx
			d.YieldToClients(ctx)
			return ctx.Err()
		})
		s.credit -= float64(e.Stripe.ShardSize)
		return s.credit > 0 && d.reporter.view.Load().ScrubEveryMs > 0
	})
	if ctx.Err() != nil {
		return
	}
	if s.credit = min(s.credit, 0); cursor != s.cursor {
		s.cursor, err = cursor, errors.Join(err, d.store.SetScrubCursor(cursor))
	}
	if err != nil && d.store.Ready() == nil {
		d.log.Warn("cannot continue the scrub of a disk's shards; retrying", "err", err)
	}
}
