package master

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// mergesMax is how many layers are merged at a time.
	mergesMax = 64
	// mergesIdle is the pause before all is looked through again in which nothing
	// moved.
	mergesIdle = 2 * time.Second
)

// driveMerges is the goroutine that has frozen layers merged that show in one
// other alone.
func (l *lead) driveMerges() {
	for l.ctx.Err() == nil {
		wait := driveWait
		if !l.merges() {
			wait = mergesIdle
		}
		if err := l.await(l.ctx, nil, wait); err != nil {
			return
		}
	}
}

// merges goes once through all that is to be merged. Those of a page are merged
// side by side and the next begins when all have ended, so that one whose group
// is away does not take part in another.
func (l *lead) merges() (progress bool) {
	for from := ashlar.LayerID(0); l.ctx.Err() == nil; {
		var next ashlar.LayerID
		list, err := query(l, func(tx meta.Tx) (list []namespace.Merging, err error) {
			list, next, err = namespace.Merges(tx, from, mergesMax)
			return list, err
		})
		if err != nil {
			l.logged("cannot list the pending merges of snapshot layers", err)
			return progress
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i := range list {
			wg.Go(func() {
				ok := l.merge(&list[i])
				mu.Lock()
				defer mu.Unlock()
				progress = progress || ok
			})
		}
		wg.Wait()
		if next == 0 {
			return progress
		}
		from = next
	}
	return progress
}

// merge has every group merge a layer, as far as they can now.
func (l *lead) merge(m *namespace.Merging) bool {
	for _, g := range m.Groups {
		if !l.mergeIn(m, g) {
			return false
		}
	}
	v, err := l.current()
	if err != nil {
		return false
	}
	lags := func(id ashlar.PGID) bool {
		g := v.Group(id)
		return g != nil && g.Count(ashlar.InSync) < len(g.Members)
	}
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		return fmt.Sprintf("layer %d is merged into %d", m.Layer, m.Into), namespace.MergeDone(tx, m, lags)
	})
	l.logged("cannot complete the merge of a snapshot layer", err)
	return err == nil
}

// mergeIn has one group merge a layer. Its primary makes a few steps for each
// request; when the epoch changes it is begun anew, and what was done is not done
// again.
func (l *lead) mergeIn(m *namespace.Merging, id ashlar.PGID) bool {
	var at wire.MergeReply
	var epoch ashlar.Epoch
	for l.ctx.Err() == nil {
		g, addr, gone := l.cleanupPrimaryOf(id)
		if gone {
			return true
		}
		// Asked after the epoch is known: what is deleted from now on is deleted in
		// this epoch, whose primary remembers it, or in a later one.
		var now namespace.Merging
		ok, err := query(l, func(tx meta.Tx) (ok bool, err error) {
			now, ok, err = namespace.MergeOf(tx, m.Layer)
			return ok, err
		})
		if err != nil || !ok || now.Into != m.Into || addr == "" {
			return false
		}
		if g.Epoch != epoch {
			epoch, at = g.Epoch, wire.MergeReply{}
		}
		req := &wire.Merge{Group: id, Epoch: epoch, Layer: m.Layer, Into: m.Into, Chunk: at.Chunk, Off: at.Off, Term: l.term, Origin: now.Origin}
		ctx, cancel := context.WithTimeout(l.ctx, driveCall)
		err = l.m.cfg.RPC.Call(ctx, addr, req, &at)
		cancel()
		if err != nil {
			l.m.log.Debug("cannot merge a snapshot layer in a placement group", "pg", uint32(id), "layer", uint64(m.Layer), "err", err)
			return false
		}
		if at.Done {
			return true
		}
	}
	return false
}
