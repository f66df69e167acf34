package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// startPatience is how long a primary that has just started waits for other replicas.
const startPatience = 5 * time.Second

// needsRecovery reports whether a group on this disk may differ from the acknowledged data.
func (d *disk) needsRecovery(g ashlar.PGID) bool {
	return d.store.Unverified(g) || len(d.store.Suspect(g)) > 0
}

// recovery verifies what a power loss may have damaged, before a primary serves (I-8).
type recovery struct {
	t     *replica
	epoch ashlar.Epoch
}

func (v *recovery) start() {
	t := v.t
	t.mu.Lock()
	cfg, done := t.sm.Config(), t.recovered
	complete := cfg.Count(ashlar.InSync) == len(cfg.Members)
	t.mu.Unlock()
	if !done {
		t.l.spawn(v.run)
	} else if complete && !t.d.catalogDropped() { // no member is left that could return with more
		t.d.store.ConfirmInventory(t.group)
	}
	t.repairs.poll()
}

func (v *recovery) run() {
	t, clk := v.t, v.t.l.s.clk
	ctx, began := t.localJob(v.epoch), clk.Now()
	for pause := newBackoff(); ; pause.Wait(ctx, clk) {
		err := v.attempt(ctx, clk.Now().Sub(began) < startPatience)
		if ctx.Err() != nil || t.d.failed() != nil {
			return
		}
		if err == nil {
			break
		}
		t.l.health.noteFailure(t.group, err)
		postponed := errors.Is(err, errPostponed)
		if postponed && t.postponed.active(v.epoch) {
			t.l.s.sleep(ctx, fullFor)
			continue
		}
		if postponed {
			t.postponed.begin(v.epoch)
		}
		t.l.s.log.Warn("cannot verify a placement group after a power loss or a rebuild of the chunk catalog; retrying", "group", t.group, "err", err)
	}
	t.mu.Lock()
	t.recovered = true
	t.postponed.epoch.Store(0)
	t.mu.Unlock()
	t.notify()
	v.start()
}

// attempt verifies all suspect chunks. If patient is set, it fails while a replica cannot be asked.
func (v *recovery) attempt(ctx context.Context, patient bool) error {
	t, e := v.t, v.epoch
	if err := cmp.Or(v.findUpToDate(ctx), noteUncompared(t, e)); err != nil {
		return err
	}
	// Clients will read what is left here, so a member that kept more no longer equals it.
	if err := t.announce(ctx, e); err != nil {
		return err
	}
	if err := v.recordLoss(); err != nil {
		return err
	}
	r := t.repairer(e)
	r.Patient = patient
	t.postponed.loadSources(ctx, r.Cluster)
	// After any other error, the data that the replica has listed becomes unresolved (I-15).
	mustRetry := func(err error) bool {
		return err != nil && (patient || t.d.failed() != nil || errors.Is(err, ashlar.NoSpace) || errors.Is(err, ashlar.WrongEpoch) || errors.Is(err, errHeaderLookup))
	}
	var answered []ashlar.DiskID
	for _, p := range r.Peers {
		current, err := v.isCurrent(ctx, r, p.Disk)
		if current {
			err = cmp.Or(v.fillHoles(ctx, r, p.Disk), chunkstore.SyncSources(t.d.store))
		}
		if mustRetry(err) {
			return err
		} else if current && err == nil {
			answered = append(answered, p.Disk)
		}
	}
	for _, p := range r.Peers {
		if err := v.rescue(ctx, r, p.Disk); mustRetry(err) {
			return err
		}
	}
	if err := v.listUnexamined(ctx, r); err != nil {
		return err
	}
	r.RecordIfFull = true
	err := v.markMissing(t.postponed.unmarked()) // their sources may have stopped answering
	if err == nil {
		err = v.finishRescue(ctx, r)
	}
	full := errors.Is(err, ashlar.NoSpace)
	if err != nil && !full {
		return err
	}
	for _, k := range t.d.store.Suspect(t.group) {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := v.change(ctx, t.key(k), func() error { return v.verify(ctx, r, t.key(k), answered) })
		if errors.Is(err, ashlar.NoSpace) {
			full = true
		} else if unlessDamage(err) != nil { // a chunk whose records cannot be read stays suspect
			return err
		}
	}
	if full {
		return cmp.Or(t.guarded(e, t.postponed.keepSources), error(errPostponed))
	}
	return t.guarded(e, func() error { return t.epochs.recovered(e) })
}

// change runs f, which changes a chunk. Requests can compete with it only in a postponed recovery.
func (v *recovery) change(ctx context.Context, k chunkstore.Key, f func() error) error {
	if v.t.postponed.active(v.epoch) {
		return v.t.withChunk(ctx, k, v.epoch, f)
	}
	return v.t.guarded(v.epoch, f)
}

// isCurrent reports whether this replica has lost power, and another one was in sync until then.
func (v *recovery) isCurrent(ctx context.Context, r *repair.Repairer, m ashlar.DiskID) (bool, error) {
	t := v.t
	if !t.d.store.Unverified(t.group) || !t.powerLoss.mayHaveBeenInSync(m) {
		return false, nil
	}
	last, err := r.LastInSync(ctx, t.group, m, t.before)
	return err == nil && last >= t.before, err
}

// fillHoles copies the blocks that only another replica has. The catalog may lack the last second, so a
// hole in a marked extent, or a missing chunk, may be a loss of synced data (I-11).
func (v *recovery) fillHoles(ctx context.Context, r *repair.Repairer, m ashlar.DiskID) error {
	t, store := v.t, v.t.d.store
	keys, failure := t.peer(m, v.epoch).extraChunks()
	deleted := t.postponed.deletedLayers(ctx, r.Cluster, keys)
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return deleted[k.Layer] || t.layers.checkNotDeleted(k.Layer) != nil })
	uncopied := setOf(keys)
	defer func() { // a later attempt may not reach the replica
		for k := range uncopied {
			if t.layers.checkNotDeleted(k.Layer) == nil && r.ReportsTorn(m) { // otherwise a torn write would need a salvage (I-8)
				t.postponed.noteSource(t.key(k), m, holeSource{})
			}
		}
	}()
	if err := t.guarded(v.epoch, func() error { t.postponed.saveSource(r, m, keys...); return nil }); err != nil {
		return err
	}
	if err := v.markMissing(keys); err != nil {
		if !errors.Is(err, ashlar.NoSpace) || v.postponeMissing(ctx, keys, m) != nil {
			return err
		}
		maps.DeleteFunc(uncopied, func(k wire.ChunkKey, _ bool) bool { return t.postponed.lacksMark(t.key(k)) })
	}
	for _, k := range store.Suspect(t.group) {
		if deleted[k.Layer] {
			t.postponed.removeSource(t.key(k), m)
			continue
		}
		switch err := v.change(ctx, t.key(k), func() error { return v.fillChunk(ctx, r, t.key(k), m) }); {
		case err == nil:
			delete(uncopied, k)
		case isSilence(err) || errors.Is(err, ashlar.NoSpace) || ctx.Err() != nil:
			return err
		default: // the replica may still list the blocks of other chunks
			failure = err
		}
	}
	return failure
}

// markMissing makes missing chunks suspect. It must precede their copy, or the next attempt would take a
// partly copied chunk for complete (I-15).
func (v *recovery) markMissing(keys []wire.ChunkKey) error {
	t := v.t
	return t.guarded(v.epoch, func() error { return t.d.store.MarkSuspect(t.group, keys) })
}

// postponeMissing directs the reads of missing chunks to a replica, while the disk has no space to mark them (I-17).
func (v *recovery) postponeMissing(ctx context.Context, keys []wire.ChunkKey, m ashlar.DiskID) error {
	t := v.t
	for _, name := range keys {
		k := t.key(name)
		if t.postponed.sources(k)[m].file.ChunkSize != 0 {
			continue
		}
		err := v.change(ctx, k, func() error {
			if t.layers.checkNotDeleted(k.Layer) != nil {
				return nil
			}
			return t.postponed.addSource(ctx, v.epoch, k, m)
		})
		if err != nil && !errors.Is(err, errNoHeader) { // fillChunk copies nothing from such a file either
			return err
		}
	}
	return nil
}

// fillChunk fills the suspect holes of one chunk, or postpones that if the disk is full.
func (v *recovery) fillChunk(ctx context.Context, r *repair.Repairer, k chunkstore.Key, m ashlar.DiskID) error {
	t := v.t
	if t.postponed.lacksMark(k) { // the replica lacks it too, or postponeMissing has recorded the source
		return nil
	}
	if t.layers.checkNotDeleted(k.Layer) != nil {
		t.postponed.removeSource(k, m)
		return nil
	}
	holes, hidden, err := suspectHoles(ctx, r, k)
	if errors.Is(err, ashlar.NoSpace) { // verify postpones the recovery, and reads use the other replicas
		return nil
	}
	if err == nil {
		err = r.RecordHidden(ctx, k, m, hidden)
	}
	unneeded := false
	if err == nil {
		unneeded, err = r.MovedUp(ctx, k, m)
	}
	if err == nil && !unneeded {
		err = r.FillHoles(ctx, k, m, holes, func(written []chunkstore.Region) error { return t.postponed.recordAnswer(r, k, m, written) })
	}
	if ashlar.KindOf(err) == ashlar.Corrupt && r.Store.Has(k) { // the chunk has become unreadable since
		err = r.RecordHidden(ctx, k, m, holes)
	}
	if errors.Is(err, ashlar.NoSpace) && t.postponed.addSource(ctx, v.epoch, k, m) == nil {
		return nil
	}
	if err = unlessDamage(err); err == nil { // damage is repaired when the chunk is verified
		t.postponed.removeSource(k, m)
	}
	return err
}

// errHeaderLookup makes a recovery wait for the leader. A chunk without a header cannot record which of its
// blocks are torn or missing (I-8, I-15).
var errHeaderLookup = ashlar.E("repair chunk header", ashlar.Timeout, "", repair.ErrLeaderSilent)

// suspectHoles is chunkstore.SuspectHoles that first tries to repair the damage that hides holes (I-15).
// It fails with NoSpace only for a missing file.
func suspectHoles(ctx context.Context, r *repair.Repairer, k chunkstore.Key) (holes, hidden []chunkstore.Region, err error) {
	var cause error
	switch err := r.Do(ctx, func() error { _, cause = r.Store.Holes(k); return cause }); {
	case errors.Is(err, repair.ErrLeaderSilent):
		return nil, nil, errHeaderLookup
	case errors.Is(err, ashlar.NoSpace) && !chunkstore.FileGone(cause):
	case unlessDamage(err) != nil:
		return nil, nil, err
	}
	return chunkstore.SuspectHoles(r.Store, k)
}

// rescue finds the chunks that a rebuilt catalog lacks, before a client takes them for holes.
func (v *recovery) rescue(ctx context.Context, r *repair.Repairer, m ashlar.DiskID) error {
	t := v.t
	if !t.d.store.InventoryRebuilt(t.group) {
		return nil
	}
	lastInSync, err := r.LastInSync(ctx, t.group, m, 0) // any replica that answers may have the last copy
	if err != nil {
		return err
	}
	skip := func(k chunkstore.Key) (bool, error) {
		if t.postponed.sources(k) != nil {
			return true, nil
		}
		return r.MissedTruncation(ctx, k, m)
	}
	postpone := func(k wire.ChunkKey) { t.postponed.unrescued.Store(k, nil) }
	rescue := chunkRescue{t: t, repairer: r, source: m, skip: skip, postpone: postpone, quick: true}
	left, err := rescue.run(ctx, lastInSync)
	if err == nil {
		t.postponed.unexamined.Delete(m)
	} else if len(left) > 0 {
		t.postponed.unexamined.Store(m, chunkListing{left, lastInSync})
	}
	return err
}

// chunkListing has chunks that only another replica has.
type chunkListing struct {
	keys       []wire.ChunkKey
	lastInSync ashlar.Epoch // of that replica
}

// listUnexamined treats the chunks that a failed rescue has left as missing files. They would otherwise read as zeros (I-15).
func (v *recovery) listUnexamined(ctx context.Context, r *repair.Repairer) error {
	t, store := v.t, v.t.d.store
	var disks []ashlar.DiskID
	for m := range t.postponed.unexamined.Range {
		disks = append(disks, m.(ashlar.DiskID))
	}
	slices.Sort(disks)
	for _, m := range disks {
		stored, _ := t.postponed.unexamined.Load(m)
		listing, _ := stored.(chunkListing)
		obsolete, err := findObsoleteLayers(ctx, t, r.Cluster, listing.keys)
		if err != nil {
			return err
		}
		changed, upToDate := ashlar.Epoch(0), store.WasUpToDate(t.group, m)
		if upToDate {
			changed = listing.lastInSync
		}
		for _, name := range listing.keys {
			k := t.key(name)
			err := v.change(ctx, k, func() error {
				if obsolete[k.Layer] || t.layers.checkNotDeleted(k.Layer) != nil || store.Has(k) || t.postponed.sources(k) != nil || r.MayHaveRemoved(k, upToDate) {
					return nil
				}
				t.postponed.unrescued.Store(name, nil)
				return store.AddMissing(k, changed)
			})
			if err != nil {
				return err
			}
		}
		t.postponed.unexamined.Delete(m)
	}
	return nil
}

// finishRescue repairs the chunks that rescue could only list.
func (v *recovery) finishRescue(ctx context.Context, r *repair.Repairer) error {
	t := v.t
	for _, name := range t.postponed.listUnrescued() {
		k := t.key(name)
		err := v.change(ctx, k, func() error {
			if t.layers.checkNotDeleted(k.Layer) != nil || !t.d.store.Has(k) {
				return nil
			}
			return r.AllReplicas(ctx, k)
		})
		if unlessDamage(err) != nil {
			return err
		}
		t.postponed.unrescued.Delete(name)
	}
	return nil
}

// findUpToDate records the replicas that have missed no change. The masters forget them at the next one.
func (v *recovery) findUpToDate(ctx context.Context) error {
	t := v.t
	if !t.d.store.InventoryRebuilt(t.group) {
		return nil
	}
	var found wire.UpToDateDisks
	if err := (repairCluster{t, v.epoch}).AskLeader(ctx, &wire.FindUpToDate{Group: t.group}, &found); err != nil && !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	return t.guarded(v.epoch, func() error { return t.d.store.AddUpToDate(t.group, found.Disks, v.epoch) })
}

func (v *recovery) verify(ctx context.Context, r *repair.Repairer, k chunkstore.Key, answered []ashlar.DiskID) error {
	store := v.t.d.store
	if err := v.t.postponed.recordUnfilled(ctx, r, k, answered); err != nil {
		return err
	}
	if v.t.postponed.affects(k) {
		return errPostponed
	}
	var written []chunkstore.Region
	if err := r.Do(ctx, func() (err error) { written, err = store.ChangedRegions(k, 0); return err }); err != nil {
		return err
	}
	if err := unlessDamage(r.Blocks(ctx, k, intersect(written, store.SuspectRanges(k)))); err != nil {
		return err
	}
	// The chunk may be valid and yet lack a write that another replica has kept.
	if err := store.TouchSuspect(k, v.epoch); err != nil {
		return err
	}
	// Unsynced extents would stay marked, so another power loss would clear the digests of their unresolved blocks (I-16).
	if store.Unresolved().Has(k) {
		if err := store.SyncLayer(k.Group, k.Layer); err != nil {
			return err
		}
	}
	return store.ClearSuspect(k)
}

// recordLoss stores the epoch in lossLayer, before an unverified replica serves.
func (v *recovery) recordLoss() error {
	t, e := v.t, v.epoch
	// The retries of a recovery must not use up the journal of a full disk.
	if !t.d.store.Unverified(t.group) || t.d.store.Generation(t.group, lossLayer) == ashlar.Generation(e) {
		return nil
	}
	return t.guarded(e, func() error { return t.d.store.SetGeneration(t.group, lossLayer, ashlar.Generation(e)) })
}
