package repair

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RescueHoles is Rescue for a chunk that exists here. A write may have recreated its lost file while the other
// replica was absent. The holes for which that replica has data then prove nothing, and count as damage (I-16).
// In a file that has survived, it looks only for zeroed records without data. An outdated file goes unnoticed.
func (r *Repairer) RescueHoles(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, upToDate bool) error {
	rebuiltIn := chunkstore.RecreatedAfter(r.Store, k, 0)
	recreated := rebuiltIn != 0
	if !recreated && chunkstore.IsUpper(r.Store, k) {
		rebuiltIn = chunkstore.LastRebuild(r.Store, k.Group)
	}
	if rebuiltIn == 0 {
		return nil
	}
	var holes []chunkstore.Region
	err := r.Do(ctx, func() (err error) { holes, err = r.Store.Holes(k); return err })
	if err != nil {
		return err
	}
	c, err := r.compareForRepair(ctx, k, disk)
	if err == nil && c.header { // a read has a member repair it, and does not fail if that is impossible (I-17)
		if _, err = r.mustRead(ctx, disk, k, chunkstore.Region{Len: block}, 0); err == nil {
			c, err = r.compareForRepair(ctx, k, disk)
		}
	}
	if err != nil {
		return err
	} else if c.header {
		return ashlar.E("compare", ashlar.Corrupt, k.String(), errors.New("the other replica has no valid header for the chunk"))
	}
	var differing []chunkstore.Region
	for _, d := range c.ranges(damaged, diverged) {
		differing = append(differing, chunkstore.Clip(holes, d.Off, d.Off+d.Len)...)
	}
	found := false
	for at := range pieces(differing) {
		theirs, err := r.mustRead(ctx, disk, k, at, 0)
		if err != nil || theirs.LastInSync == 0 || theirs.LastInSync > rebuiltIn { // its data is from after the rebuild
			return err
		}
		lost := wire.Block{State: chunkstore.Lost, Since: rebuiltIn}
		if upToDate {
			lost.Since = theirs.LastInSync
		}
		lacks := func(i int) bool {
			return (recreated || isSyncedZeros(&theirs.List[i])) && r.holeLacks(ctx, k, at.Off+uint32(i)*block, theirs.List[i])
		}
		for _, run := range where(at.Off, len(theirs.List), lacks) {
			in := part(theirs, run)
			in.List, in.Awaited, found = slices.Repeat([]wire.Block{lost}, len(in.List)), []ashlar.DiskID{disk}, true
			if err := r.replaceHoles(ctx, k, in); err != nil {
				return err
			}
		}
	}
	if !found {
		return nil
	}
	return r.AllReplicas(ctx, k)
}

// isSyncedZeros reports whether a block is valid and all zeros, and is not from an unsynced write before a power loss.
func isSyncedZeros(b *wire.Block) bool {
	return !b.Is(wire.BlockSuspect) && (b.State == chunkstore.Zero || b.State == chunkstore.Data && isZeros(b.Data))
}

// holeLacks reports whether another replica's block was written, and would change what a client reads at a hole here.
func (r *Repairer) holeLacks(ctx context.Context, k chunkstore.Key, off uint32, b wire.Block) bool {
	empty := unknown(b) && !hasBytes(&b) && !b.ReadFailed() // a lost file or record leaves that in place of holes too
	if empty || !wasWritten(b) || b.Is(wire.BlockInFlight) || r.covered(k, []chunkstore.Region{{Off: off, Len: block}}) {
		return false
	}
	shown := make([]byte, block)
	if r.Do(ctx, func() error { _, _, err := r.Store.Read(k, off, block, shown); return err }) != nil {
		return true
	}
	return !bytes.Equal(shown, b.Data) && (b.State != chunkstore.Zero || !isZeros(shown))
}

// replaceHoles stores unresolved blocks on all in-sync replicas, because any remaining hole would be a source
// for their repair. This replica is the last, so that a repeated rescue finds its holes again.
func (r *Repairer) replaceHoles(ctx context.Context, k chunkstore.Key, in *wire.Blocks) error {
	for _, p := range r.Peers {
		if !p.inSync() {
			continue
		}
		if err := r.PushContent(ctx, k, p.Disk, Content{Blocks: in}); err != nil {
			return err
		}
	}
	if err := r.Store.Repair(k, make([]wire.Block, len(in.List)), in, r.Epoch); err != nil {
		return err
	}
	return r.Store.SyncLayer(k.Group, k.Layer)
}
