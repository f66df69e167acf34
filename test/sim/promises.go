package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/sim/survival"
)

// This file decides which errors damage may cause. Package survival knows what the faults have damaged
// and destroyed. Reads of the oracle's items are judged block by block. Other requests do not show which
// block they have met, so checkReplicas finally verifies their chunks on the disks.

// errUnreadable says that readItem has judged all blocks of an item, and that some are damaged.
var errUnreadable = fmt.Errorf("some blocks are %w", ashlar.Corrupt)

func (c *Cluster) newTracker() *survival.Tracker {
	disks := func() (all []survival.Disk) {
		for _, m := range c.machines {
			for _, d := range m.disks[1:] {
				all = append(all, d)
			}
		}
		return all
	}
	t := survival.NewTracker(disks, func(b survival.Block) { c.noteDamage("has destroyed %v", b) })
	t.Trace, t.OnCrashLoss, c.epochs = c.trace.add, exWrittenAlone.count, map[ashlar.PGID]ashlar.Epoch{}
	t.OnUnknownDigest = exDigestUnknown.count
	return t
}

// loseCatalog records damage of a disk's catalog.
func (c *Cluster) loseCatalog(d *Disk) error {
	exNoCatalog.count()
	d.failedAt = time.Now()
	return c.survival.LoseCatalog(d)
}

// noteGroups passes on which machines are in sync. A machine has at most one replica of a group.
func (c *Cluster) noteGroups(groups []ashlar.Group) (err error) {
	for _, g := range groups {
		if g.Epoch <= c.epochs[g.ID] {
			continue
		}
		previous := c.epochs[g.ID]
		c.epochs[g.ID] = g.Epoch
		var disks []survival.Disk
		for _, m := range c.machines {
			if slices.ContainsFunc(g.Members, func(x ashlar.Member) bool { return x.Addr == m.addr && x.State == ashlar.InSync }) {
				for _, d := range m.disks[1:] {
					disks = append(disks, d)
				}
			}
		}
		err = errors.Join(err, c.survival.SetInSync(g.ID, previous, disks))
	}
	return err
}

// noteRedundancy passes on that a status shows full redundancy, unless it may be older than a disk's fault.
func (c *Cluster) noteRedundancy(st *wire.Status) {
	recent := func(d *Disk) bool { return time.Since(d.failedAt) < noticeTime }
	unsettled := func(m *Machine) bool { return m.proc == nil || slices.ContainsFunc(m.disks, recent) }
	rebuilding := func(d wire.DiskStatus) bool { return d.CatalogRebuild != report.CatalogRebuild{} }
	if !slices.ContainsFunc(c.machines, unsettled) && !slices.ContainsFunc(st.Disks, rebuilding) {
		c.survival.Resynchronized()
	}
}

// noteDamage adds an event that a failed run prints.
func (c *Cluster) noteDamage(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.trace.add("damage %s", text)
	c.damages = append(c.damages, fmt.Sprintf("at %v %.500s", c.trace.Now(), text))
}

// reportsDamage reports whether a request has failed because of a damaged block.
func reportsDamage(err error) bool {
	return errors.Is(err, ashlar.Corrupt) || errors.Is(err, nfstest.ErrIO) || errors.Is(err, errMedium)
}

// allReachable reports whether the faults are over and all machines run.
func (c *Cluster) allReachable() bool {
	return c.recovered && !slices.ContainsFunc(c.machines, func(m *Machine) bool { return m.proc == nil })
}

// mayBeUnreadable reports whether a read of an item's block may report damage now.
func (c *Cluster) mayBeUnreadable(b survival.Block) bool {
	switch {
	case exLastCopyDestroyed.applies(c.survival.Destroyed(b)):
		return true
	case c.allReachable():
		return false
	}
	return exIntactCopyAway.applies(c.survival.Damaged(b) || c.survival.ReadsFailed(b)) || exTornBlockWaits.applies(c.survival.Torn(b))
}

// damageExplains is mayBeUnreadable for a failed request whose blocks are unknown.
func (c *Cluster) damageExplains(err error) bool {
	if !reportsDamage(err) {
		return c.destroyedUnsyncedWrites(err)
	}
	return exIntactCopyAway.applies(!c.allReachable() && c.survival.AnyDamaged()) || exLastCopyDestroyed.applies(c.survival.AnyDestroyed())
}

// destroyedUnsyncedWrites reports whether err is a sync's report of lost writes in a placement group in which
// a fault has destroyed the last copy of a block.
func (c *Cluster) destroyedUnsyncedWrites(err error) bool {
	for e := (*ashlar.Error)(nil); errors.As(err, &e); err = e.Err {
		var g ashlar.PGID
		if _, notGroup := fmt.Sscanf(e.Subject, "pg %d", &g); notGroup == nil && errors.Is(e.Err, object.ErrUnsyncedLost) {
			return exLastCopyDestroyed.applies(c.survival.DestroyedInGroup(g))
		}
	}
	return false
}

// isAmbiguous reports whether the product has rightly reported that a block of a file may have wrong bytes.
func (w *worker) isAmbiguous(ino ashlar.Inode, off uint64) bool {
	if !w.c.survival.AnyAmbiguous() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	ref, _, err := w.locate(ctx, &item{inode: ino, removed: true})
	return err == nil && exAmbiguousBlock.applies(w.c.survival.Ambiguous(blockAt(ref, off)))
}

// hasAmbiguousBlock reports whether the product has rightly reported that a file may have wrong bytes.
func (w *worker) hasAmbiguousBlock(ctx context.Context, ino ashlar.Inode) bool {
	ref, size, err := w.locate(ctx, &item{inode: ino})
	for off := uint64(0); err == nil && off < size; off += history.BlockSize {
		if exAmbiguousBlock.applies(w.c.survival.Ambiguous(blockAt(ref, off))) {
			return true
		}
	}
	return false
}

// unlessDamaged returns err, or nil if damage explains it.
func (c *Cluster) unlessDamaged(err error) error {
	if c.damageExplains(err) {
		return nil
	}
	return err
}

// checkRecovery runs after the faults and before any manual scrub. Merges and deletions must finish, and
// every block must be readable unless the faults have destroyed it. In half of the runs it does not read,
// because a read repairs the damage that the final faults are to meet.
func (r *run) checkRecovery() error {
	c := r.c
	c.recovered = true
	if c.diskFailure != nil {
		return c.diskFailure
	}
	if !c.survival.AnyDamaged() {
		if n := exIntactCopyAway.hits.Load(); n > 0 && !c.disksFailed && !c.outageSince(0) {
			return fmt.Errorf("%d requests have reported damage, but no fault has caused any", n)
		}
		return nil
	}
	if err := r.awaitMerges(); err != nil || newRand(c.conf.Seed, "first reads").IntN(2) == 0 {
		return err
	}
	return r.readItems()
}
