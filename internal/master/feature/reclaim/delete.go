package reclaim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// PageSize is how many queued layers are deleted together.
const PageSize = 1024

const (
	recentMax = 64 << 10        // layers that recentDeletions holds, 8 bytes each
	scanEvery = 2 * time.Second // between two scans of the whole queue

	deleteStepMax = 64          // layers in one request
	deleteTime    = time.Second // for one group, before the next group gets its slot
)

// recentDeletions has the layers that were queued since the last pass. It saves
// scans of the stored queue, which are slow while the store has many
// tombstones.
type recentDeletions struct {
	mu       sync.Mutex
	noted    []ashlar.LayerID
	overflow bool // some layers did not fit
}

// record adds the layers that some applied writes have queued.
func (d *recentDeletions) record(ops []kv.Op) {
	for i := range ops {
		if layer, ok := key.DeletionOf(ops[i].Key); ok && !ops[i].Delete {
			d.add(layer)
		}
	}
}

// add notes layers that are in the queue.
func (d *recentDeletions) add(layers ...ashlar.LayerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := min(len(layers), recentMax-len(d.noted))
	d.noted, d.overflow = append(d.noted, layers[:n]...), d.overflow || n < len(layers)
}

// take removes and returns the layers in order, and reports whether some are
// missing.
func (d *recentDeletions) take() (layers []ashlar.LayerID, overflow bool) {
	d.mu.Lock()
	layers, overflow = d.noted, d.overflow
	d.noted, d.overflow = nil, false
	d.mu.Unlock()
	slices.Sort(layers)
	return slices.Compact(layers), overflow
}

// deleteLayers removes the chunks of the newly queued layers. It scans the whole stored queue at the start
// of the term, and after a failure.
func (f *Reclaimer) deleteLayers(ctx context.Context) error {
	layers, overflow := f.queued.take()
	f.rescan = f.rescan || overflow
	// A group that fails is skipped for the rest of the pass, so it delays only its own layers.
	failed := map[ashlar.PGID]bool{}
	if now := f.term.Clock.Now(); f.rescan && !now.Before(f.nextScan) {
		f.rescan, f.nextScan = false, now.Add(scanEvery)
		f.lastErr = f.deleteAll(ctx, failed)
	} else if err := f.deleteThese(ctx, layers, failed); err != nil {
		f.lastErr = err
	}
	f.rescan = f.rescan || f.lastErr != nil || len(failed) > 0
	return f.lastErr
}

// deleteAll deletes all queued layers, a page at a time.
func (f *Reclaimer) deleteAll(ctx context.Context, failed map[ashlar.PGID]bool) (first error) {
	for from := ashlar.LayerID(0); ctx.Err() == nil; {
		list, err := leader.Query(f.l, func(tx meta.Tx) ([]namespace.Deletion, error) { return namespace.Deletions(tx, from, PageSize) })
		if err != nil {
			return err
		}
		first = cmp.Or(first, f.deletePage(ctx, list, failed))
		if len(list) < PageSize {
			break
		}
		from = list[len(list)-1].Layer + 1
	}
	return first
}

// deleteThese deletes the given layers if they are still queued.
func (f *Reclaimer) deleteThese(ctx context.Context, layers []ashlar.LayerID, failed map[ashlar.PGID]bool) (first error) {
	for page := range slices.Chunk(layers, PageSize) {
		list, err := leader.Query(f.l, func(tx meta.Tx) (list []namespace.Deletion, err error) {
			for _, id := range page {
				d := namespace.Deletion{Layer: id}
				if ok, err := key.Load(tx, key.Deletion(id), &d); err != nil {
					return nil, err
				} else if ok {
					list = append(list, d)
				}
			}
			return list, nil
		})
		if err != nil {
			return err
		}
		first = cmp.Or(first, f.deletePage(ctx, list, failed))
	}
	return first
}

// deletePage sends deletions to all groups that are not in failed, and adds the
// groups that fail.
func (f *Reclaimer) deletePage(ctx context.Context, list []namespace.Deletion, failed map[ashlar.PGID]bool) (first error) {
	byGroup := map[ashlar.PGID][]ashlar.LayerID{}
	for _, d := range list {
		for _, g := range d.Groups {
			if !failed[g] {
				byGroup[g] = append(byGroup[g], d.Layer)
			}
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, leader.CallsMax)
	for g, layers := range byGroup {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if ok, err := f.deleteFrom(ctx, g, layers); !ok || err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[g], first = true, cmp.Or(first, err)
			}
		})
	}
	wg.Wait()
	return first
}

// deleteFrom has a group delete layers for about deleteTime, and reports whether the group made
// progress. The layers that are left get another turn after the deletions of other groups.
func (f *Reclaimer) deleteFrom(ctx context.Context, id ashlar.PGID, layers []ashlar.LayerID) (bool, error) {
	var failure error
	done, ok := 0, true
	for began := f.term.Clock.Now(); ok && done < len(layers) && f.term.Clock.Now().Sub(began) < deleteTime; {
		step := layers[done:min(done+deleteStepMax, len(layers))]
		if err := f.sendDeletion(ctx, id, step); err == nil {
			done += len(step)
		} else if ok = ashlar.KindOf(err) == ashlar.Busy; !ok {
			failure = leader.GroupFailure(id, err)
			f.term.Log.Debug("cannot remove deleted data from a placement group", "pg", uint32(id), "err", err)
		}
	}
	if ok {
		f.queued.add(layers[done:]...)
	}
	if done == 0 {
		return ok, failure
	}
	return ok, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("pg %d: %d layers deleted", id, done), cmp.Or(namespace.RecordDeleted(tx, layers[:done]), namespace.DeletionDone(tx, id, layers[:done]))
	})
}

// sendDeletion asks a group's primary for one step of a deletion. It fails with Busy if chunks are left.
func (f *Reclaimer) sendDeletion(ctx context.Context, id ashlar.PGID, layers []ashlar.LayerID) error {
	g, addr, gone := f.cleanupPrimaryOf(id)
	if gone {
		return nil
	}
	if addr == "" {
		return ashlar.NotReady
	}
	return leader.CallNode(ctx, f.l, addr, &wire.DeleteLayers{Group: id, Epoch: g.Epoch, Layers: layers, Term: f.term.Number}, &wire.Empty{})
}
