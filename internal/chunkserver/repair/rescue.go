package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A catalog that was rebuilt from the files does not show that a file is missing. This file finds such
// a loss by the chunks of another replica (I-11).

// Unlisted returns the chunks of a replaced replica that a rebuild of the catalog may have dropped here.
func (r *Repairer) Unlisted(ctx context.Context, g ashlar.PGID, disk ashlar.DiskID) (out []wire.ChunkKey, err error) {
	if !chunkstore.RebuiltWithout(r.Store, g, 1) { // it was never rebuilt
		return nil, nil
	}
	theirs, err := r.mustRead(ctx, disk, chunkstore.Key{Group: g}, chunkstore.Region{Len: block}, 0)
	if err != nil || !chunkstore.RebuiltWithout(r.Store, g, theirs.LastInSync) {
		return nil, err
	}
	for from := (wire.ChunkKey{}); ; from.Index++ {
		var page wire.ChunkKeysReply
		if err := r.ask(ctx, r.peer(disk), &wire.ChunkKeys{Disk: disk, Group: g, From: from}, &page); err != nil || len(page.Chunks) == 0 {
			return out, err
		}
		for _, from = range page.Chunks {
			if k := (chunkstore.Key{Group: g, Layer: from.Layer, Index: from.Index}); !r.Store.Has(k) || chunkstore.RecreatedAfter(r.Store, k, theirs.LastInSync) != 0 {
				out = append(out, from)
			}
		}
	}
}

// HasRebuiltCatalog reports whether another replica has rebuilt its catalog, and was not resynchronized since.
func (r *Repairer) HasRebuiltCatalog(ctx context.Context, g ashlar.PGID, disk ashlar.DiskID) (bool, error) {
	theirs, err := r.mustRead(ctx, disk, chunkstore.Key{Group: g}, chunkstore.Region{Len: block}, 0) // layer 0 has no chunks
	return err == nil && len(theirs.List) > 0 && theirs.List[0].Is(wire.BlockUnlisted), err
}

// MissedTruncation reports whether a truncation or a merge may have removed a chunk here, and not from
// another replica.
func (r *Repairer) MissedTruncation(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (bool, error) {
	theirs, err := r.mustRead(ctx, disk, k, chunkstore.Region{Len: block}, 0)
	if err != nil {
		return false, err
	}
	return r.truncatedSince(k, theirs.Gen), nil
}

func (r *Repairer) truncatedSince(k chunkstore.Key, gen ashlar.Generation) bool {
	own := r.Store.Generation(k.Group, k.Layer)
	frozenSince := own == gen+1 && r.Store.HasOver(k.Group, k.Layer)
	return own > gen && !frozenSince
}

// MayHaveRemoved reports whether a truncation or a merge can explain that only another replica has a chunk.
// It does not ask that replica. upToDate is as in Rescue.
func (r *Repairer) MayHaveRemoved(k chunkstore.Key, upToDate bool) bool {
	return !upToDate && (r.truncatedSince(k, 1) || r.mayHaveMovedUp(k))
}

// RecordUnfilled records holes as unresolved, because a replica has listed their data and then failed to send
// it (I-15). They count as torn, so the replicas of the power loss stay current. file may be empty.
func (r *Repairer) RecordUnfilled(ctx context.Context, k chunkstore.Key, awaited []ashlar.DiskID, file wire.LayerFile, holes []chunkstore.Region) error {
	if len(holes) == 0 || r.onlyBelow(k) {
		return nil
	}
	own, _, err := r.Store.Info(k)
	if err != nil {
		return err
	}
	header := &file
	if own.ChunkSize != 0 {
		header = &wire.LayerFile{ChunkSize: own.ChunkSize, Origin: own.Origin}
	} else if file.ChunkSize == 0 {
		if header, err = r.headerOfFile(ctx, k); errors.Is(err, ErrLeaderSilent) { // a placeholder cannot record torn blocks (I-8)
			return ashlar.E("repair chunk header", ashlar.Timeout, k.String(), err)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if header == nil {
		return cmp.Or(r.Store.Unresolved().Add(k, awaited), r.Store.MarkUnreadable(k, r.Before, 0))
	}
	lost := []wire.Block{{State: chunkstore.Lost, Flags: wire.BlockTorn, Since: r.Before}}
	for _, h := range chunkstore.Clip(holes, 0, header.ChunkSize) {
		in := &wire.Blocks{ChunkSize: header.ChunkSize, Origin: header.Origin, Off: h.Off, Awaited: awaited, List: slices.Repeat(lost, int(h.Len/block))}
		if err := r.Store.Repair(k, make([]wire.Block, len(in.List)), in, r.Epoch); err != nil {
			return err
		}
	}
	return nil
}

// RecordHidden marks those blocks of some ranges as undecided for which a replica may have data. Damage hides
// whether they are holes here (I-15).
func (r *Repairer) RecordHidden(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, hidden []chunkstore.Region) (err error) {
	var listed []chunkstore.Region
	for at := range pieces(hidden) {
		var theirs *wire.Blocks
		if theirs, err = r.mustRead(ctx, disk, k, at, 0); err != nil {
			if listed != nil { // the replica may have data for the rest too
				listed = append(listed, chunkstore.Clip(hidden, at.Off, ashlar.ChunkSizeMax)...)
			}
			break
		}
		listed = append(listed, where(at.Off, min(len(theirs.List), int(at.Len/block)), func(i int) bool {
			state := theirs.List[i].State
			return state != chunkstore.Absent && (state != chunkstore.Lost || r.ReportsTorn(disk)) // as in FillHoles
		})...)
		if theirs.ChunkSize != 0 && at.Off+at.Len >= theirs.ChunkSize {
			break
		}
	}
	return cmp.Or(chunkstore.MarkUndecided(r.Store, k, listed, r.Before, []ashlar.DiskID{disk}), err)
}

// Rescue treats a chunk that only another replica has as one whose file is missing, and repairs it.
// upToDate says that the replica has missed no change of the group. Otherwise its blocks may be outdated,
// and then become unresolved. The caller must be the primary, and must keep other requests out.
func (r *Repairer) Rescue(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, upToDate bool) error {
	if visible, err := r.hasVisibleData(ctx, k, disk); !visible {
		return err
	}
	var changed ashlar.Epoch
	if upToDate {
		theirs, err := r.mustRead(ctx, disk, k, chunkstore.Region{Len: block}, 0)
		if err != nil {
			return err
		}
		changed = theirs.LastInSync
	}
	if err := r.Store.AddMissing(k, changed); err != nil {
		return err
	}
	return r.AllReplicas(ctx, k)
}

// hasVisibleData reports whether a replica's chunk has blocks that a client could read if they were
// here. A chunk that an unfinished merge has moved up has none.
func (r *Repairer) hasVisibleData(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (bool, error) {
	c, err := r.compareForRepair(ctx, k, disk)
	if err != nil || c.header {
		return err == nil, err
	}
	written := c.ranges(damaged, diverged)
	if r.covered(k, written) {
		return false, nil
	}
	for at := range pieces(written) {
		theirs, err := r.mustRead(ctx, disk, k, at, 0)
		if err != nil || slices.ContainsFunc(theirs.List, wasWritten) {
			return err == nil, err
		}
		if err := r.reportTorn(ctx, k, theirs); err != nil {
			return false, err
		}
	}
	return false, nil
}

// reportTorn reports the torn blocks of a replica's chunk as ambiguous, because they become holes. A rebuilt
// catalog does not show whether their write was lost here, or their file.
func (r *Repairer) reportTorn(ctx context.Context, k chunkstore.Key, theirs *wire.Blocks) error {
	torn := chunkstore.Size(where(0, len(theirs.List), func(i int) bool { return theirs.List[i].Is(wire.BlockTorn) })) / block
	if torn == 0 {
		return nil
	}
	if err := r.Cluster.ReportAmbiguous(ctx, k, theirs.Origin, int(torn)); err != nil {
		return ashlar.E("repair", ashlar.NotReady, k.String(), err)
	}
	return nil
}

// covered reports whether layers lie over a chunk, and no top layer shows any of some ranges. A second
// merge can move a chunk further up before the first has ended.
func (r *Repairer) covered(k chunkstore.Key, ranges []chunkstore.Region) bool {
	shows := func(child ashlar.LayerID) bool {
		if s, _ := r.Store.Stacked(k.Group, child); k.Index >= s.Hidden {
			return false
		}
		holes, err := r.Store.Holes(inLayer(k, child))
		var shown []chunkstore.Region
		for _, h := range holes {
			shown = append(shown, chunkstore.Clip(ranges, h.Off, h.Off+h.Len)...)
		}
		return err != nil || shown != nil && !r.covered(inLayer(k, child), shown)
	}
	children := r.Store.NearestOver(k.Group, k.Layer, 2)[1:]
	return len(children) > 0 && !slices.ContainsFunc(children, shows)
}

// wasWritten reports whether a write to a block is known to have completed.
func wasWritten(b wire.Block) bool {
	fileLost := b.Is(wire.BlockRecorded) && !b.Is(wire.BlockKnown|wire.BlockBadRecord) // no torn write explains that
	return fileLost || b.State != chunkstore.Absent && !b.Is(wire.BlockTorn|wire.BlockInterrupted|wire.BlockUnwritten)
}

// hasDataWithoutRecord reports whether a block has bytes under a damaged record that no repair has seen. A torn
// write does not explain that record, so the bytes may be the last copy of a file that another replica has lost (I-16).
func hasDataWithoutRecord(b *wire.Block) bool {
	return b.Is(wire.BlockBadRecord) && !b.Is(wire.BlockRecorded|wire.BlockUnwritten) && hasBytes(b)
}
