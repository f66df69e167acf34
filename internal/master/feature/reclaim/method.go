package reclaim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file decides when and how layers are merged. See docs/internals/protocol/layers.md.

const (
	// smallLayer is the cost up to which moving a layer is cheaper than keeping it as a base layer.
	smallLayer = 1 << 20
	// basesEvery is the pause between two checks of all base layers.
	basesEvery = time.Minute
	// pruneFraction is the part by which a child's coverage must change before its base layer is pruned again.
	pruneFraction = 16
)

// upwardLimit returns the highest cost of a layer that is merged up into its child.
func upwardLimit(m *namespace.Merging, child wire.LayerSize) uint64 {
	if m.Writable { // the file is left with one layer, which is worth more work
		return 2*child.Cost + smallLayer
	}
	return child.Cost
}

// chooseMethod returns the method of a merge. A tombstone shows a merge that has begun, which restored
// metadata may not know.
func chooseMethod(m *namespace.Merging, layer, child wire.LayerSize) namespace.MergeMethod {
	switch {
	case layer.Tombstone:
		return namespace.MergeUp
	case child.Tombstone && !m.Writable:
		return namespace.MergeDown
	case m.Method != namespace.MergeUndecided:
		return m.Method
	case layer.Cost <= upwardLimit(m, child):
		return namespace.MergeUp
	case m.Writable:
		return namespace.MergePrune
	}
	return namespace.MergeDown
}

// beginMerge commits the method of a merge, and updates m. It returns false if the merge must wait.
func (f *Reclaimer) beginMerge(ctx context.Context, m *namespace.Merging) (bool, error) {
	if m.Method == namespace.MergeDown || m.Method == namespace.MergeUp && m.Writable {
		return true, nil
	}
	child, ok, err := f.measure(ctx, m.AllGroups, m.Child, math.MaxUint64)
	if !ok {
		return false, err
	}
	layer, ok, err := f.measure(ctx, m.AllGroups, m.Layer, upwardLimit(m, child)+1)
	if !ok {
		return false, err
	}
	m.Coverage = child.Coverage
	method := chooseMethod(m, layer, child)
	if method == m.Method {
		return true, nil
	}
	begun := *m // the transaction may outlive a failed call
	err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
		ok, err = namespace.BeginMerge(tx, &begun, method)
		return fmt.Sprintf("merge of layers %d and %d begins with method %d", begun.Layer, begun.Child, method), err
	})
	if err != nil {
		return false, err
	}
	*m = begun
	return ok, nil
}

// measure adds up the size of a layer in groups, until its cost reaches limit. It returns false if a
// group has not answered.
func (f *Reclaimer) measure(ctx context.Context, groups []ashlar.PGID, layer ashlar.LayerID, limit uint64) (sum wire.LayerSize, ok bool, err error) {
	for _, id := range groups {
		g, addr, gone := leader.Primary(f.l, id)
		if gone {
			continue
		}
		if addr == "" {
			return sum, false, nil
		}
		var size wire.LayerSize
		req := &wire.MeasureLayer{Group: id, Epoch: g.Epoch, Term: f.term.Number, Layer: layer, Limit: limit - min(limit, sum.Cost)}
		if err := leader.CallNode(ctx, f.l, addr, req, &size); err != nil {
			return sum, false, leader.GroupFailure(id, err)
		}
		sum.Cost, sum.Coverage = sum.Cost+size.Cost, sum.Coverage+size.Coverage
		sum.HidesChunks, sum.Tombstone = sum.HidesChunks || size.HidesChunks, sum.Tombstone || size.Tombstone
	}
	return sum, true, nil
}

// checkBases queues the base layers again whose files have overwritten or truncated more of their data.
func (f *Reclaimer) checkBases(ctx context.Context) (first error) {
	for from := ashlar.LayerID(0); ; {
		list, err := leader.Query(f.l, func(tx meta.Tx) (list []namespace.Merging, err error) {
			list, from, err = namespace.Bases(tx, from, mergesMax)
			return list, err
		})
		if err != nil {
			return err
		}
		for i := range list {
			first = cmp.Or(first, f.checkBase(ctx, &list[i]))
		}
		if from == 0 || f.l.Wait(ctx, nil, mergesIdle) != nil {
			return first
		}
	}
}

func (f *Reclaimer) checkBase(ctx context.Context, m *namespace.Merging) error {
	child, ok, err := f.measure(ctx, m.AllGroups, m.Child, math.MaxUint64)
	change := max(child.Coverage, m.Coverage) - min(child.Coverage, m.Coverage)
	if !ok || !child.HidesChunks && change <= m.Coverage/pruneFraction {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		namespace.RequeueBase(tx, m.Layer)
		return fmt.Sprintf("base layer %d is queued for a merge", m.Layer), nil
	})
}
