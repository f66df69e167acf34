package master

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	deletesMax   = 1024            // layers looked at together
	deletesNoted = 64 << 10        // layers noted, 8 bytes each
	deletesAgain = 2 * time.Second // between looks through the whole queue

	deleteStepMax = 64          // layers in one request
	deleteTime    = time.Second // of one turn of a group
)

// deletions is which layers have come into the queue of deletions since it was
// last looked through. To look through all of it is dear while much is removed:
// the store goes over what was there and is done. mu is a leaf.
type deletions struct {
	mu    sync.Mutex
	noted []ashlar.LayerID
	all   bool // more than was noted: the queue is to be looked through
}

// note is called with all that was applied, also of batches whose evaluator has
// forgotten them.
func (d *deletions) note(ops []kv.Op) {
	for i := range ops {
		if layer, ok := key.DeletionOf(ops[i].Key); ok && !ops[i].Delete {
			d.add(layer)
		}
	}
}

// add notes layers that are in the queue.
func (d *deletions) add(layers ...ashlar.LayerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := min(len(layers), deletesNoted-len(d.noted))
	d.noted, d.all = append(d.noted, layers[:n]...), d.all || n < len(layers)
}

// take returns what was noted, in order, and whether there was more.
func (d *deletions) take() (layers []ashlar.LayerID, all bool) {
	d.mu.Lock()
	layers, all = d.noted, d.all
	d.noted, d.all = nil, false
	d.mu.Unlock()
	slices.Sort(layers)
	return slices.Compact(layers), all
}

// driveDeletes is the goroutine that has chunks of deleted layers removed. It
// looks through the queue when its term begins, and again while a group fails;
// otherwise it is told what is new.
func (l *lead) driveDeletes() {
	all, again := true, clock.Time(0)
	for l.ctx.Err() == nil {
		layers, more := l.dead.take()
		all = all || more
		if now := l.m.clk.Now(); all && !now.Before(again) {
			all, again = !l.deleteAll(), now.Add(deletesAgain)
		} else if !l.deleteThese(layers) {
			all = true
		}
		if err := l.await(l.ctx, nil, driveWait); err != nil {
			return
		}
	}
}

// deleteAll goes once through the whole queue of deletions, a page at a time,
// and tells whether nothing is left of what was there. A group that fails is
// left alone for the rest of the pass: it holds up its own layers and nobody
// else's.
func (l *lead) deleteAll() bool {
	failed := map[ashlar.PGID]bool{}
	for from := ashlar.LayerID(0); l.ctx.Err() == nil; {
		list, err := query(l, func(tx meta.Tx) ([]namespace.Deletion, error) { return namespace.Deletions(tx, from, deletesMax) })
		if err != nil {
			l.logged("cannot list the deleted data that chunkservers must remove", err)
			return false
		}
		l.deletePage(list, failed)
		if len(list) < deletesMax {
			break
		}
		from = list[len(list)-1].Layer + 1
	}
	return len(failed) == 0
}

// deleteThese is deleteAll of some layers, those that are still in the queue.
func (l *lead) deleteThese(layers []ashlar.LayerID) bool {
	failed := map[ashlar.PGID]bool{}
	for page := range slices.Chunk(layers, deletesMax) {
		list, err := query(l, func(tx meta.Tx) (list []namespace.Deletion, err error) {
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
			l.logged("cannot read the records of deleted data", err)
			return false
		}
		l.deletePage(list, failed)
	}
	return len(failed) == 0
}

// deletePage has some layers deleted by all their groups that are not in
// failed, and adds those that fail now.
func (l *lead) deletePage(list []namespace.Deletion, failed map[ashlar.PGID]bool) {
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
	room := make(chan struct{}, driveMax)
	for g, layers := range byGroup {
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			if !l.deleteFrom(g, layers) {
				mu.Lock()
				defer mu.Unlock()
				failed[g] = true
			}
		})
	}
	wg.Wait()
}

// deleteFrom has a group delete layers for about deleteTime, and reports whether the group made
// progress. The layers that are left get another turn after the deletions of other groups.
func (l *lead) deleteFrom(id ashlar.PGID, layers []ashlar.LayerID) bool {
	done, ok := 0, true
	for began := l.m.clk.Now(); ok && done < len(layers) && l.m.clk.Now().Sub(began) < deleteTime; {
		step := layers[done:min(done+deleteStepMax, len(layers))]
		if err := l.sendDeletion(id, step); err == nil {
			done += len(step)
		} else if ok = ashlar.KindOf(err) == ashlar.Busy; !ok {
			l.m.log.Debug("cannot remove deleted data from a placement group", "pg", uint32(id), "err", err)
		}
	}
	if ok {
		l.dead.add(layers[done:]...)
	}
	if done == 0 {
		return ok
	}
	err := l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		return fmt.Sprintf("pg %d: %d layers deleted", id, done), namespace.DeletionDone(tx, id, layers[:done])
	})
	l.logged("cannot record that deleted data was removed from a placement group", err)
	return ok && err == nil
}

// sendDeletion asks a group's primary for one step of a deletion. It fails with Busy if chunks are left.
func (l *lead) sendDeletion(id ashlar.PGID, layers []ashlar.LayerID) error {
	g, addr, gone := l.cleanupPrimaryOf(id)
	if gone {
		return nil
	}
	if addr == "" {
		return ashlar.NotReady
	}
	ctx, cancel := context.WithTimeout(l.ctx, driveCall)
	defer cancel()
	return l.m.cfg.RPC.Call(ctx, addr, &wire.DeleteLayers{Group: id, Epoch: g.Epoch, Layers: layers, Term: l.term}, &wire.Empty{})
}
