package reclaim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// mergesMax is how many layers are merged at a time.
	mergesMax = 64
	// mergesIdle is the pause after a pass without progress.
	mergesIdle = 2 * time.Second
)

// mergeLayers makes one pass over the pending merges, and reports whether any has ended. The merges of one
// page run concurrently.
func (f *Reclaimer) mergeLayers(ctx context.Context) (progress bool, first error) {
	for from := ashlar.LayerID(0); ctx.Err() == nil; {
		list, err := leader.Query(f.l, func(tx meta.Tx) (list []namespace.Merging, err error) {
			list, from, err = namespace.Merges(tx, from, mergesMax)
			return list, err
		})
		if err != nil {
			return false, err
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i := range list {
			wg.Go(func() {
				merged, err := f.merge(ctx, &list[i])
				mu.Lock()
				defer mu.Unlock()
				progress, first = progress || merged, cmp.Or(first, err)
			})
		}
		if wg.Wait(); from == 0 {
			break
		}
	}
	// A completed merge can enable the next one. The pause leaves disk time to clients.
	return progress && f.l.Wait(ctx, nil, leader.RetryPause) == nil, first
}

// merge makes a merge in all its groups, and records that. It returns false if the merge must be retried.
func (f *Reclaimer) merge(ctx context.Context, m *namespace.Merging) (bool, error) {
	if ok, err := f.beginMerge(ctx, m); !ok {
		return false, err
	}
	if done, err := f.mergeInAll(ctx, m); !done {
		return false, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return false, err
	}
	lags := func(id ashlar.PGID) bool {
		g := v.Group(id)
		return g != nil && g.Count(ashlar.InSync) < len(g.Members)
	}
	err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("merge of layers %d and %d is done", m.Layer, m.Child), namespace.MergeDone(tx, m, lags)
	})
	return err == nil, err
}

// mergeInAll makes a merge in all its groups. It repeats a downward merge in each group whose epoch has
// changed meanwhile. After an accepted loss, an older replica may have taken over that still needs the child.
func (f *Reclaimer) mergeInAll(ctx context.Context, m *namespace.Merging) (done bool, first error) {
	epochs := map[ashlar.PGID]ashlar.Epoch{}
	unchanged := func(id ashlar.PGID) bool {
		g, addr, gone := leader.Primary(f.l, id)
		return m.Method != namespace.MergeDown || gone || addr != "" && g.Epoch == epochs[id]
	}
	done = true
	for left := m.Groups; done && len(left) > 0; left = slices.DeleteFunc(slices.Clone(m.Groups), unchanged) {
		for _, id := range left {
			epoch, ok, err := f.mergeIn(ctx, m, id)
			epochs[id], done, first = epoch, done && ok, cmp.Or(first, leader.GroupFailure(id, err))
			if ashlar.KindOf(err) == ashlar.Timeout {
				break // further groups on that node would delay the other merges
			}
		}
	}
	return done, first
}

// mergeIn merges a layer in one group, a few steps for each request. After a
// change of the epoch, it starts from the first chunk, and the primary skips
// the completed work.
func (f *Reclaimer) mergeIn(ctx context.Context, m *namespace.Merging, id ashlar.PGID) (epoch ashlar.Epoch, done bool, err error) {
	var at wire.MergeReply
	for ctx.Err() == nil {
		g, addr, gone := f.cleanupPrimaryOf(id)
		if gone {
			return epoch, true, nil
		}
		// Check the merge after reading the epoch. A later deletion of the layer then reaches this
		// epoch's primary, which remembers it, or a later epoch, which refuses this request.
		var now namespace.Merging
		ok, err := leader.Query(f.l, func(tx meta.Tx) (ok bool, err error) {
			now, ok, err = namespace.MergeOf(tx, m.Layer)
			return ok, err
		})
		if err != nil || !ok || !now.Same(m) || addr == "" {
			return 0, false, err
		}
		if g.Epoch != epoch {
			epoch, at = g.Epoch, wire.MergeReply{}
		}
		var req wire.Message = &wire.Merge{Group: id, Epoch: epoch, Layer: m.Layer, Into: m.Child, Chunk: at.Chunk, Off: at.Off, Term: f.term.Number, Origin: now.Origin}
		if m.Method != namespace.MergeUp {
			req = &wire.MergeDown{
				Group: id, Epoch: epoch, Term: f.term.Number, Lower: m.Layer, Upper: m.Child,
				Prune: m.Method == namespace.MergePrune, From: wire.OffsetIn(at.Chunk, at.Off),
			}
		}
		err = leader.CallNode(ctx, f.l, addr, req, &at)
		if err != nil {
			f.term.Log.Debug("cannot merge a snapshot layer in a placement group", "pg", uint32(id), "layer", uint64(m.Layer), "err", err)
			return 0, false, err
		}
		if at.Done {
			return epoch, true, nil
		}
	}
	return 0, false, nil
}
