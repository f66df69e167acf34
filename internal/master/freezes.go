package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// joinAll is join for several layers. If a change of any of them is in progress, it returns that and starts nothing.
func (c *layerChanges) joinAll(needs []*meta.NeedLayerChange, start func()) *activeChange {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range needs {
		if k := c.active[n.Layer]; k != nil {
			return k
		}
	}
	for _, n := range needs {
		c.active[n.Layer] = &activeChange{ended: make(chan struct{})}
	}
	start()
	return c.active[needs[len(needs)-1].Layer]
}

// freezeTogether is cut for a namespace.NeedFreezes.
func (l *leaderCore) freezeTogether(ctx context.Context, needs []*meta.NeedLayerChange, o *wire.Operation) error {
	// One image that cannot be frozen would stop the writes to all others.
	if slices.ContainsFunc(needs, func(n *meta.NeedLayerChange) bool { return !l.canChangeLayer(n) }) {
		return ashlar.E("snapshot images", ashlar.IO, "", errors.New("a placement group of an image is unavailable; run `ashlar status`, follow its advice, and then try again"))
	}
	var failure error
	k := l.layerChanges.joinAll(needs, func() {
		l.Go(func() {
			failure = l.makeFreezes(needs, o)
			for _, n := range needs {
				l.layerChanges.end(n.Layer)
			}
		})
	})
	select {
	case <-k.ended:
		return failure
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ctx.Done():
		return l.m.notLeader()
	}
}

// makeFreezes is runLayerChange for freezes that begin and end together. After an error, resumeLayerChanges ends them.
func (l *leaderCore) makeFreezes(needs []*meta.NeedLayerChange, o *wire.Operation) error {
	_, err := l.do(l.ctx, newRequest(func(tx *layered, _ *meta.Env) (wire.Message, string, error) {
		// Since the evaluation, a lease may have been granted, or the client may have abandoned o.
		if l.leasing.BeforeFreezes(o, needs) != nil || l.superseded(o) {
			return nil, "", ashlar.E("begin snapshots", ashlar.Busy, "", nil)
		}
		for _, n := range needs {
			if err := namespace.BeginLayerChange(tx, n); err != nil {
				tx.Rollback()
				return nil, "", err
			}
		}
		return nil, fmt.Sprintf("freezes of %d layers begin", len(needs)), nil
	}))
	if k := ashlar.KindOf(err); k == ashlar.WrongGeneration || k == ashlar.Busy {
		return nil // the operation looks at the state again
	} else if err != nil {
		return err
	}
	var wg sync.WaitGroup
	for _, n := range needs {
		for i := range n.Cuts {
			wg.Go(func() { l.sendLayerChange(&n.Cuts[i]) })
		}
	}
	if wg.Wait(); l.ctx.Err() != nil {
		return l.m.notLeader()
	}
	for {
		err := l.finishFreezes(needs, o)
		recall := leasing.AsRecall(err)
		if recall == nil {
			return err
		}
		end, err := l.awaitLeases(l.ctx, o.Session, recall) // on the directory that gets the clones
		if err != nil {
			return err
		}
		defer end()
	}
}

// finishFreezes evaluates the operation and ends its freezes in one batch. After a *leasing.Recall they still last.
func (l *leaderCore) finishFreezes(needs []*meta.NeedLayerChange, o *wire.Operation) error {
	var refusal error
	_, err := l.do(l.ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		done := *env
		done.LayerChangeDone = func(layer ashlar.LayerID, gen ashlar.Generation) bool {
			return slices.ContainsFunc(needs, func(n *meta.NeedLayerChange) bool { return n.Layer == layer && n.Gen == gen })
		}
		var note string
		if _, note, refusal = l.leasing.Evaluate(tx, &done, o); refusal != nil {
			tx.Rollback()
		}
		if leasing.AsRecall(refusal) != nil {
			return nil, "", refusal
		}
		for _, n := range needs {
			if err := meta.Namespace.FinishLayerChange(tx, env.Timestamp(), n.Layer); err != nil {
				tx.Rollback()
				return nil, "", err
			}
		}
		return nil, fmt.Sprintf("freezes of %d layers are done\n%s", len(needs), note), nil
	}))
	if err != nil {
		return err
	}
	return refusal
}
