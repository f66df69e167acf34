package shardset

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// damagedMax is the number of damaged shards that a position remembers. The scrub finds the others again.
const damagedMax = 1024

// disk is a local disk. Three goroutines work for it. One compares lists and rebuilds missing shards, and one
// deletes shards. Both can take hours. The third does the short tasks.
type disk struct {
	Disk
	client   *Client
	reporter *reporter
	clock    clock.Clock
	log      *slog.Logger
	store    *shardstore.Store
	uploads  *uploads

	recovered                      chan struct{} // closed when store.Recover has returned
	wakeFill, wakeDrop, wakeUpkeep chan struct{}
	counted                        atomic.Bool // count has returned

	mu     sync.Mutex // never held during I/O
	states map[shardstore.Slot]*slotState
}

// slotState is the progress of the repair of one position.
type slotState struct {
	report wire.Holding // has only CompleteIn and the later fields

	compare schedule
	// written is the rebuilt part of the shards that are still missing or damaged.
	written  uint64
	requests uint64 // counts the shards that were found missing
	// measured has the vanished shards that a comparison has accounted for. unrestored counts those that are not rebuilt.
	measured   shardstore.Vanished
	unrestored uint64

	damaged []wire.StripeID
	blocked int // the damaged shards whose last repair has failed
	repair  backoff
	// beyondRepair has the latest damaged shards of which no page could be rebuilt. Their files stay as they are (I-16).
	beyondRepair []wire.StripeID

	drop backoff
}

// holding returns the report about the position's repair. Every shard that is known to be missing or damaged counts in it,
// unless it is beyond repair. Each read queues such a shard again, and the primary reports its blocks as lost.
func (s *slotState) holding(vanished shardstore.Vanished) wire.Holding {
	h := s.report
	h.MissingBytes += vanished.Bytes - min(vanished.Bytes, s.measured.Bytes)
	for _, id := range s.damaged {
		if !slices.Contains(s.beyondRepair, id) {
			h.MissingBytes += uint64(id.ShardSize)
		}
	}
	if h.MissingBytes > 0 { // a shard is missing until it is sealed
		h.MissingBytes -= min(s.written, h.MissingBytes-1)
	}
	h.Blocked += uint64(min(s.blocked, len(s.damaged)))
	return h
}

func newDisk(cfg Disk, c *Client) *disk {
	store := shardstore.New(cfg.Store)
	return &disk{
		Disk: cfg, client: c, reporter: c.reporter, clock: c.cfg.Clock, log: c.cfg.Log.With("disk", cfg.Store.Dir),
		store: store, uploads: newUploads(store, c.reporter), states: map[shardstore.Slot]*slotState{},
		recovered: make(chan struct{}), wakeFill: make(chan struct{}, 1), wakeDrop: make(chan struct{}, 1), wakeUpkeep: make(chan struct{}, 1),
	}
}

func (d *disk) run(ctx context.Context) {
	err := d.Store.Failed()
	if err == nil {
		err = d.store.Recover()
	}
	close(d.recovered)
	signal(d.reporter.wake)
	if err != nil {
		return
	}
	d.client.cfg.Spawn(func() {
		for await(ctx, d.wakeFill) && d.store.Ready() == nil {
			d.fill(ctx)
		}
	})
	d.client.cfg.Spawn(func() {
		for await(ctx, d.wakeDrop) && d.store.Ready() == nil {
			d.dropReleased(ctx)
			d.dropForgotten(ctx)
		}
	})
	defer d.uploads.expire(0)
	d.count(ctx)
	d.counted.Store(true)
	scrub, audit := backgroundScrub{disk: d}, shardstore.NewAudit(d.store)
	for await(ctx, d.wakeUpkeep) && d.store.Ready() == nil {
		d.uploads.expire(uploadTimeout)
		audit.Step()
		d.repairDamaged(ctx)
		scrub.step(ctx)
	}
}

// wake is called after each report of a cluster that has a tier.
func (d *disk) wake() {
	signal(d.wakeFill)
	signal(d.wakeDrop)
	signal(d.wakeUpkeep)
}

// awaitRecovery waits until the disk's holdings are known. It does not wait for a disk that has failed.
func (d *disk) awaitRecovery(ctx context.Context) bool {
	select {
	case <-d.recovered:
		return true
	default:
		return d.Store.Failed() != nil || await(ctx, d.recovered)
	}
}

// update calls f with the state of a slot.
func (d *disk) update(slot shardstore.Slot, f func(*slotState)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.states[slot] == nil {
		d.states[slot] = new(slotState)
	}
	f(d.states[slot])
}

// appendHoldings reports the positions for which the disk has files, or which the map assigns to it.
func (d *disk) appendHoldings(out []wire.Holding, v *view) []wire.Holding {
	if d.store.Ready() != nil {
		return out
	}
	reported := map[shardstore.Slot]bool{}
	add := func(slot shardstore.Slot, t shardstore.Totals) {
		var h wire.Holding
		d.update(slot, func(s *slotState) { h = s.holding(t.Vanished) })
		h.Disk, h.Set, h.Position, h.Pool, h.Code = d.ID, slot.Set, slot.Position, slot.Pool, slot.Code
		h.Stored, h.Counted, h.Shards, h.Bytes, h.RetiredBytes = t.Stored, t.Counted, t.Shards, t.Bytes, t.RetiredBytes
		out, reported[slot] = append(out, h), true
	}
	for _, h := range d.store.Holdings() {
		if t := h.Totals(); t.Stored {
			add(h.Slot, t)
		}
	}
	if v != nil {
		for _, duty := range v.duties[d.ID] {
			if !reported[duty.slot()] {
				add(duty.slot(), shardstore.Totals{Counted: true, Vanished: d.vanished(duty.slot())})
			}
		}
	}
	return out
}

func (d *disk) vanished(slot shardstore.Slot) shardstore.Vanished {
	if h := d.store.Holding(slot.Set, slot.Position); h != nil {
		return h.Totals().Vanished
	}
	return shardstore.Vanished{}
}

func (d *disk) count(ctx context.Context) {
	for _, h := range d.store.Holdings() {
		if err := h.Count(func() bool { return ctx.Err() == nil }); err != nil && d.store.Ready() == nil {
			d.log.Warn("cannot count the shards of a disk; its totals are too low", "err", err)
		}
	}
}

// membership returns the disk's duty for a shard, if it is the member of that position.
func (d *disk) membership(id wire.StripeID, position uint8) (duty, bool) {
	v := d.reporter.view.Load()
	if v == nil {
		return duty{}, false
	}
	duty := v.duty(d.ID, id.Set, position)
	return duty, isMember(duty.ShardHolder)
}

func (d *disk) noteMissing(a wire.ShardAddr) {
	if duty, ok := d.membership(a.Stripe, a.Position); ok && duty.Role == wire.HolderComplete {
		d.update(duty.slot(), func(s *slotState) { s.requests++ })
	}
}

// noteDamage queues a shard for repair. The comparison of lists retries partial shards.
func (d *disk) noteDamage(e wire.ShardEntry) {
	duty, ok := d.membership(e.Stripe, e.Position)
	if !ok || e.Partial {
		return
	}
	added := false
	d.update(duty.slot(), func(s *slotState) {
		if added = len(s.damaged) < damagedMax && !slices.Contains(s.damaged, e.Stripe); added {
			s.damaged = append(s.damaged, e.Stripe)
			s.report.Damaged++
		}
	})
	if added {
		d.log.Warn("a shard is damaged; it will be rebuilt from the other shards", "stripe", e.Stripe, "position", e.Position)
	}
}

// hasLostPages reports whether a rebuild has failed to complete a shard.
func (d *disk) hasLostPages(e wire.ShardEntry) (lost bool) {
	if duty, ok := d.membership(e.Stripe, e.Position); ok {
		d.update(duty.slot(), func(s *slotState) { lost = slices.Contains(s.beyondRepair, e.Stripe) })
	}
	return lost || e.Partial
}

// repairDamaged rebuilds the queued shards.
func (d *disk) repairDamaged(ctx context.Context) {
	for _, duty := range d.reporter.view.Load().duties[d.ID] {
		var ids []wire.StripeID
		d.update(duty.slot(), func(s *slotState) {
			if !isMember(duty.ShardHolder) {
				s.damaged = nil
			}
			if s.repair.over(d.clock.Now()) {
				ids = slices.Clone(s.damaged)
			}
		})
		if len(ids) == 0 {
			continue
		}
		failed, blocked := false, 0
		for _, id := range ids {
			err := d.repair(ctx, id, duty.Position)
			if failed = failed || err != nil; err != nil && !errors.Is(err, errGone) && !d.stopsRebuilds(ctx, duty.set.Pool, err) {
				blocked++
			}
		}
		d.update(duty.slot(), func(s *slotState) {
			s.repair.record(d.clock.Now(), !failed, 0)
			s.blocked = blocked
		})
	}
}

// stopsRebuilds reports whether the failure of a rebuild affects all shards, and says nothing about its stripe.
func (d *disk) stopsRebuilds(ctx context.Context, pool uint32, err error) bool {
	return errors.Is(err, ashlar.NoSpace) || d.store.Ready() != nil || ctx.Err() != nil || d.Spend(ctx, pool, 0, 0) != nil
}
