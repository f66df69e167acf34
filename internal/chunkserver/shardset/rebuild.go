package shardset

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// rebuildStep is the part of a shard that a rebuild fetches at a time.
	rebuildStep = 4 * stripe.UnitSize
	// repairHedge is readHedge for rebuilds. A hard disk can need seconds under load.
	repairHedge = 2 * time.Second
)

// errGone says that nothing of a stripe can be recovered, usually because its primary has removed it.
var errGone = errors.New("no holder has any recoverable part of the shard")

// repair rebuilds a damaged shard, and removes it from the queue.
func (d *disk) repair(ctx context.Context, id wire.StripeID, position uint8) error {
	v := d.reporter.view.Load()
	duty := v.duty(d.ID, id.Set, position)
	if !isMember(duty.ShardHolder) {
		return notReady("repair", id, errors.New("the disk is not the member of the position"))
	}
	whole, err := d.rebuild(ctx, duty.slot(), d.client.newSource(v, duty.set, id))
	if err != nil && !errors.Is(err, errGone) {
		return err
	}
	d.update(duty.slot(), func(s *slotState) {
		if s.beyondRepair = slices.DeleteFunc(s.beyondRepair, func(other wire.StripeID) bool { return other == id }); err != nil {
			s.beyondRepair = append(s.beyondRepair[max(0, len(s.beyondRepair)+1-damagedMax):], id)
		}
		if i := slices.Index(s.damaged, id); i >= 0 {
			s.damaged = slices.Delete(s.damaged, i, i+1)
			if whole {
				s.report.Repaired++
			}
		}
	})
	if !whole {
		return errGone
	}
	return nil
}

// rebuild stores the shard of a slot. It copies the intact pages of that position, and decodes the others.
// whole is false if some pages are lost.
func (d *disk) rebuild(ctx context.Context, slot shardstore.Slot, from *holderSource) (whole bool, err error) {
	from.repair = true
	info, err := from.describe(ctx, callTimeout)
	if err != nil {
		return false, err
	}
	whole, err = d.rebuildFrom(ctx, slot, from, info)
	// A wrong SHA-256 means that an input is wrong despite its checksums. Leave out one position at a time.
	for p, mismatch := 0, errors.Is(err, ashlar.Corrupt); mismatch && err != nil && p < slot.Code.Shards(); p++ {
		others := *from
		others.holders = slices.DeleteFunc(slices.Clone(from.holders), func(h wire.ShardHolder) bool { return int(h.Position) == p })
		others.absent = ^uint16(0)
		if _, retryErr := d.rebuildFrom(ctx, slot, &others, info); retryErr == nil {
			return true, nil
		}
	}
	if errors.Is(err, ashlar.Corrupt) {
		d.log.Error("cannot rebuild a shard, because the result does not match its SHA-256; retrying", "stripe", from.id, "position", slot.Position)
	}
	return whole, err
}

func (d *disk) rebuildFrom(ctx context.Context, slot shardstore.Slot, from *holderSource, info *wire.ShardInfo) (whole bool, err error) {
	// Decoding fetches k times as much as copying.
	fanIn, size := int(slot.Code.Data), int(from.id.ShardSize)
	if from.cost(int(slot.Position)) != costLastResort {
		fanIn = 1
	}
	w, err := d.store.Create(slot, from.id)
	if err != nil {
		return false, err
	}
	defer w.Close()
	buf, lostPages := buffers.Get(min(size, rebuildStep)), 0
	defer buffers.Put(buf)
	var written uint64
	defer d.update(slot, func(s *slotState) { s.written -= written })
	for off := 0; off < size; off += rebuildStep {
		piece := buf[:min(rebuildStep, size-off)]
		if err := d.Spend(ctx, slot.Pool, len(piece), fanIn); err != nil {
			return false, err
		}
		lost, err := fetchShard(ctx, from.fetcher(), int(slot.Position), off, piece)
		if err != nil {
			return false, err
		}
		if err := w.Write(piece, lost); err != nil {
			return false, err
		}
		lostPages, written = lostPages+len(lost), written+uint64(len(piece))
		d.update(slot, func(s *slotState) { s.written += uint64(len(piece)) })
	}
	if lostPages == size/pageSize {
		return false, errGone
	}
	// The fetches have proved the loss only for the holders of the map that they used.
	if lostPages > 0 || info == nil {
		if v, err := d.reporter.refresh(ctx); err != nil || !sameHolders(v.set(slot.Set), from.view.set(slot.Set)) {
			return false, notReady("rebuild", from.id, errAbsentHolder)
		}
		d.log.Error("cannot rebuild all of a shard, because too many shards of its stripe are damaged", "stripe", from.id, "position", slot.Position, "lost_pages", lostPages)
	}
	return lostPages == 0 && info != nil, w.Seal(info)
}

func sameHolders(a, b *wire.ShardSet) bool {
	return a != nil && b != nil && a.Epoch == b.Epoch && a.Unsettled == b.Unsettled
}

// fetchShard fills buf with a range of one shard, and zeroes the lost pages. off is a multiple of stripe.UnitSize.
func fetchShard(ctx context.Context, f *fetcher, position, off int, buf []byte) (lost []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var extents []stripe.Extent
	for at := 0; at < len(buf); at += stripe.UnitSize {
		extents = append(extents, stripe.Extent{Position: position, Off: off + at, Len: min(stripe.UnitSize, len(buf)-at)})
	}
	lost, err = f.fetch(ctx, slices.Values(extents), buf)
	for _, page := range lost {
		clear(buf[page*pageSize:][:pageSize])
	}
	return lost, err
}
