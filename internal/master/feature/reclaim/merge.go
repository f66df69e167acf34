package reclaim

import (
	"cmp"
	"context"
	"fmt"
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

// merge merges a layer in all its groups, and records that. It returns false if
// a group must be retried.
func (f *Reclaimer) merge(ctx context.Context, m *namespace.Merging) (bool, error) {
	for _, g := range m.Groups {
		if done, err := f.mergeIn(ctx, m, g); !done {
			return false, leader.GroupFailure(g, err)
		}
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
		return fmt.Sprintf("layer %d is merged into %d", m.Layer, m.Into), namespace.MergeDone(tx, m, lags)
	})
	return err == nil, err
}

// mergeIn merges a layer in one group, a few steps for each request. After a
// change of the epoch, it starts from the first chunk, and the primary skips
// the completed work.
func (f *Reclaimer) mergeIn(ctx context.Context, m *namespace.Merging, id ashlar.PGID) (done bool, err error) {
	var at wire.MergeReply
	var epoch ashlar.Epoch
	for ctx.Err() == nil {
		g, addr, gone := f.cleanupPrimaryOf(id)
		if gone {
			return true, nil
		}
		// Check the merge after reading the epoch. A later deletion of the layer then reaches this
		// epoch's primary, which remembers it, or a later epoch, which refuses this request.
		var now namespace.Merging
		ok, err := leader.Query(f.l, func(tx meta.Tx) (ok bool, err error) {
			now, ok, err = namespace.MergeOf(tx, m.Layer)
			return ok, err
		})
		if err != nil || !ok || now.Into != m.Into || addr == "" {
			return false, err
		}
		if g.Epoch != epoch {
			epoch, at = g.Epoch, wire.MergeReply{}
		}
		req := &wire.Merge{Group: id, Epoch: epoch, Layer: m.Layer, Into: m.Into, Chunk: at.Chunk, Off: at.Off, Term: f.term.Number, Origin: now.Origin}
		err = leader.CallNode(ctx, f.l, addr, req, &at)
		if err != nil {
			f.term.Log.Debug("cannot merge a snapshot layer in a placement group", "pg", uint32(id), "layer", uint64(m.Layer), "err", err)
			return false, err
		}
		if at.Done {
			return true, nil
		}
	}
	return false, nil
}
