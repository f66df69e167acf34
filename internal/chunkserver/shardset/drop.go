package shardset

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file deletes the shards that no primary deletes.

// dropReleased deletes the positions from which the leader has released the disk.
func (d *disk) dropReleased(ctx context.Context) {
	for _, duty := range d.reporter.view.Load().duties[d.ID] {
		h, due := d.store.Holding(duty.set.ID, duty.Position), false
		if duty.Role != wire.HolderReleased || h == nil {
			continue
		}
		if d.update(duty.slot(), func(s *slotState) { due = s.drop.over(d.clock.Now()) }); !due {
			continue
		}
		var err error
		for _, g := range h.Groups() {
			err = errors.Join(err, d.dropMoved(ctx, h, g))
		}
		if d.update(duty.slot(), func(s *slotState) { s.drop.record(d.clock.Now(), err == nil, 0) }); err != nil {
			d.log.Debug("cannot delete shards that have moved to another disk; retrying", "position", h.Slot, "err", err)
		}
	}
}

// dropMoved deletes a group's shards of a released position, if the member's copies are intact. These may have been
// damaged since they were written (I-16).
func (d *disk) dropMoved(ctx context.Context, h *shardstore.Holding, g ashlar.PGID) error {
	v := d.reporter.view.Load()
	released := v.duty(d.ID, h.Set, h.Position)
	if released.Role != wire.HolderReleased {
		return nil
	}
	at := slices.IndexFunc(released.set.Holders, func(m wire.ShardHolder) bool { return m.Position == h.Position && m.Role == wire.HolderComplete })
	if at < 0 {
		return errors.New("the position has no complete member")
	}
	entries, err := h.List(g)
	for _, e := range entries {
		if e.RetiredAt != 0 {
			continue
		}
		verifyErr := d.client.call(ctx, v, released.set.Holders[at].Disk, &wire.VerifyShard{ShardAddr: addrOf(released.set.Holders[at], e.Stripe)}, nil)
		switch {
		case verifyErr == nil, errors.Is(verifyErr, ashlar.NotExist) && d.isWorthless(ctx, e):
		case errors.Is(verifyErr, ashlar.NotExist), errors.Is(verifyErr, ashlar.Corrupt): // the member repairs it
			err = verifyErr
		default:
			return verifyErr
		}
	}
	if err != nil {
		return err
	}
	return h.Drop(g, func() bool {
		now := d.reporter.fresh()
		return now != nil && sameHolders(now.set(h.Set), released.set) && ctx.Err() == nil
	})
}

// isWorthless reports whether a shard has no intact page. No member can copy it.
func (d *disk) isWorthless(ctx context.Context, e wire.ShardEntry) bool {
	sh, err := d.store.Open(e.Stripe, e.Position)
	if err != nil {
		return false
	}
	defer sh.Close()
	buf := buffers.Get(rebuildStep)
	defer buffers.Put(buf)
	for off := uint32(0); off < e.Stripe.ShardSize && ctx.Err() == nil; off += rebuildStep {
		if pages, err := sh.Read(off, buf[:min(rebuildStep, e.Stripe.ShardSize-off)]); err != nil || len(pages.Bad) < len(pages.Sums) {
			return false
		}
	}
	return ctx.Err() == nil
}

// verifyForRelease serves wire.VerifyShard.
func (d *disk) verifyForRelease(ctx context.Context, a wire.ShardAddr) error {
	sh, err := d.open(a)
	if err != nil {
		return err
	}
	defer sh.Close()
	if sh.Partial { // its rebuild has used all holders
		return nil
	}
	d.YieldToClients(ctx)
	damaged, err := sh.Verify(ctx.Err)
	if damaged > 0 {
		d.noteDamage(sh.ShardEntry)
		return ashlar.E("verify shard", ashlar.Corrupt, a.Stripe.String(), errors.New("the shard is damaged"))
	}
	return err
}

// dropForgotten deletes the shards of the groups that an administrator has given up and forgotten.
func (d *disk) dropForgotten(ctx context.Context) {
	for _, g := range d.reporter.view.Load().Forgotten {
		forgotten := func() bool {
			v := d.reporter.fresh()
			return v != nil && slices.Contains(v.Forgotten, g) && ctx.Err() == nil
		}
		for _, h := range d.store.Holdings() {
			if err := h.Drop(g, forgotten); err != nil {
				d.log.Warn("cannot delete the shards of a lost placement group", "position", h.Slot, "group", g, "err", err)
			}
		}
	}
}
