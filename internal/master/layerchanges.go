package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layerChanges are the truncations and freezes that this leader drives. Each has one goroutine,
// and all operations that need it wait for that.
type layerChanges struct {
	mu     sync.Mutex
	active map[ashlar.LayerID]*activeChange
}

type activeChange struct {
	ended   chan struct{}
	failure leader.LastFailure // of a step that is being retried
}

// recordFailure records an error of a layer change in progress.
func (c *layerChanges) recordFailure(layer ashlar.LayerID, now clock.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.active[layer]; k != nil && err != nil {
		k.failure.Set(now, err)
	}
}

func (c *layerChanges) init() { c.active = map[ashlar.LayerID]*activeChange{} }

// join returns the change of a layer that is in progress. If there is none,
// it calls start.
func (c *layerChanges) join(layer ashlar.LayerID, start func()) *activeChange {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.active[layer]
	if k == nil {
		k = &activeChange{ended: make(chan struct{})}
		c.active[layer] = k
		start()
	}
	return k
}

func (c *layerChanges) end(layer ashlar.LayerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.active[layer].ended)
	delete(c.active, layer)
}

// changeLayer makes a layer change that an operation needs, or waits for the one that is being
// made; the operation is then evaluated again.
func (l *leaderCore) changeLayer(ctx context.Context, need *meta.NeedLayerChange, o *wire.Operation) error {
	k := l.layerChanges.join(need.Layer, func() {
		l.Go(func() { defer l.layerChanges.end(need.Layer); l.runLayerChange(need, o) })
	})
	select {
	case <-k.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ctx.Done():
		return l.m.notLeader()
	}
}

// runLayerChange logs a layer change, has every group record and make it, and then sets size
// and generation, or the layer over the frozen one (I-10), as the result of the operation that began it: o, or,
// if the layer change is pending already, the one that is logged with it. That may be
// with a leader before: its client has not been answered and tries again here.
func (l *leaderCore) runLayerChange(need *meta.NeedLayerChange, o *wire.Operation) {
	if need.Pending {
		// It may have ended, and another begun, since that was read; now only
		// this goroutine can end it.
		var err error
		need, err = leader.Query(l, func(tx meta.Tx) (*meta.NeedLayerChange, error) { return pendingLayerChange(tx, need.Layer) })
		if err != nil || need == nil {
			l.info.LogFailure("cannot look up a pending truncation or snapshot of a file", err)
			return
		}
		if need.Op != nil { // the record lacks the precondition, so the operation must not replace a file
			need.Op.If = &wire.Precondition{}
		}
	} else {
		need.Op = o
		err := l.changeFor(l.ctx, o.Session, func(tx meta.Tx, _ *meta.Env) (string, error) {
			// Since the operation was evaluated somebody may have got a lease. What he has
			// buffered could not be written during the layer change, which would wait for him.
			if l.leasing.BeforeLayerChange(tx, o, need) != nil || l.superseded(o) || leasing.Outdated(tx, o) {
				return "", ashlar.E("begin truncation or snapshot", ashlar.Busy, "", nil)
			}
			return fmt.Sprintf("cut of layer %d begins", need.Layer), meta.BeginLayerChange(tx, need)
		})
		if err != nil {
			if k := ashlar.KindOf(err); k != ashlar.WrongGeneration && k != ashlar.Busy && k != ashlar.Fenced {
				l.info.LogFailure("cannot start a truncation or snapshot of a file", err)
			}
			return // the operation looks at the state again
		}
	}
	var wg sync.WaitGroup
	for i := range need.Cuts {
		wg.Go(func() { l.sendLayerChange(&need.Cuts[i]) })
	}
	wg.Wait()
	for l.ctx.Err() == nil {
		err := l.finishLayerChange(need)
		if err == nil {
			return
		}
		if n := leasing.AsRecall(err); n != nil { // of a directory that gets a name
			end, err := l.awaitLeases(l.ctx, need.Op.Session, n)
			if err != nil {
				return
			}
			defer end()
			continue
		}
		l.layerChanges.recordFailure(need.Layer, l.m.clk.Now(), err)
		l.info.LogFailure("cannot finish a truncation or snapshot of a file", err)
		if l.Wait(l.ctx, nil, leader.RetryPause) != nil {
			return
		}
	}
}

// finishLayerChange ends a layer change that every group has made. The operation that needed it
// is evaluated in the same batch: between the two others would see the file
// cut and could make it longer, and it would be cut a second time (I-3).
func (l *leaderCore) finishLayerChange(need *meta.NeedLayerChange) error {
	r := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		now, err := pendingLayerChange(tx, need.Layer)
		if err != nil || now == nil || now.Gen != need.Gen {
			return nil, "", err
		}
		note := fmt.Sprintf("cut of layer %d is done", need.Layer)
		done := *env
		done.LayerChangeDone = func(layer ashlar.LayerID, gen ashlar.Generation) bool {
			return layer == need.Layer && gen == need.Gen
		}
		if o := need.Op; o != nil && (leasing.LocksObject(o) || !l.replacesLate(tx, need)) {
			_, said, err := l.preconditions.EvaluateAfterLayerChange(tx, &done, o)
			switch k := ashlar.KindOf(err); {
			case leasing.AsRecall(err) != nil:
				return nil, "", err
			case err != nil && (k == ashlar.Corrupt || k == ashlar.IO):
				tx.Rollback()
			case said != "":
				note += "\n" + said
			}
		}
		if err = meta.FinishLayerChange(tx, &done, need); err != nil {
			tx.Rollback()
		}
		return nil, note, err
	})
	if need.Op != nil {
		r.session, r.namesObject = need.Op.Session, leasing.NamesObject(need.Op)
	}
	_, err := l.do(l.ctx, r)
	return err
}

// replacesLate reports whether a layer change is for a superseded or outdated operation that replaces another file
// or an object. It stops only the writes to its own file, so the target may have newer data (I-7).
func (l *leaderCore) replacesLate(tx meta.Tx, need *meta.NeedLayerChange) bool {
	_, _, discards := wire.Discards(need.Op.Body)
	return (need.Freeze && discards || wire.UsesPosition(need.Op.Body)) && (l.superseded(need.Op) || leasing.Outdated(tx, need.Op))
}

// pendingLayerChange returns the change of a layer that is logged and not done, nil if
// there is none.
func pendingLayerChange(tx meta.Tx, layer ashlar.LayerID) (*meta.NeedLayerChange, error) {
	if !namespace.LayerChangeIsPending(tx, layer) {
		return nil, nil
	}
	all, err := namespace.LayerChanges(tx, key.VolumePartition)
	for _, n := range all {
		if n.Layer == layer {
			return n, nil
		}
	}
	return nil, err
}

// sendLayerChange asks a group's primary for a layer change until it has been made or this
// master no longer leads. A group that waits for its last replica makes the layer change
// wait too.
func (l *leaderCore) sendLayerChange(c *wire.Cut) {
	for l.ctx.Err() == nil {
		moved := l.PlacementChanged()
		g, addr, gone := leader.Primary(l, c.Group)
		if gone {
			return
		}
		if addr != "" {
			m := *c
			m.Epoch, m.Term = g.Epoch, l.term
			err := leader.CallNode(l.ctx, l.features.archive.ForLayerChanges(), addr, &m, &wire.Empty{})
			if err == nil {
				return
			}
			if ashlar.KindOf(err) == ashlar.Busy {
				continue // the group has made a step, and more chunks are left
			}
			l.layerChanges.recordFailure(c.Layer, l.m.clk.Now(), leader.GroupFailure(c.Group, err))
			if !errors.Is(err, ashlar.WrongEpoch) {
				l.m.log.Debug("cannot send a truncation or snapshot to a placement group", "pg", uint32(c.Group), "err", err)
			}
		}
		if l.Wait(l.ctx, moved, leader.RetryPause) != nil {
			return
		}
	}
}

// resumeLayerChanges resumes the logged layer changes that no request waits for, such as those
// of an earlier leader.
func (l *leaderCore) resumeLayerChanges(context.Context) error {
	pending, err := leader.Query(l, func(tx meta.Tx) ([]*meta.NeedLayerChange, error) {
		return namespace.LayerChanges(tx, key.VolumePartition)
	})
	if err != nil {
		return err
	}
	for _, need := range pending {
		k := l.layerChanges.join(need.Layer, func() {
			l.Go(func() { defer l.layerChanges.end(need.Layer); l.runLayerChange(need, nil) })
		})
		err = cmp.Or(err, k.failure.Recent(l.m.clk.Now()))
	}
	return err
}
