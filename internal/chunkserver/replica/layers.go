package replica

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	// changesMax bounds the changes of a layer operation.
	changesMax = 128
	// unfinishedMax bounds the changes of all unfinished layer operations, which one transaction stores.
	unfinishedMax = 2048
	// removedMax is the number of deleted layers at which a primary asks for a new epoch, so that it can forget them.
	removedMax = 1 << 16
)

// changeLayers runs a layer operation. plan returns its changes, or none if they were made before. They are
// durable on all in-sync replicas when it returns.
func (r *Replica) changeLayers(epoch ashlar.Epoch, layers []ashlar.LayerID, plan func(*term) ([]protocol.Change, error)) error {
	if len(layers) == 0 || len(layers) > changesMax || slices.Contains(layers, 0) {
		return fmt.Errorf("%w: a request must name 1 to %d layers, none of which is 0", ashlar.Invalid, changesMax)
	}
	lock := new(protocol.Lock)
	for _, id := range layers {
		lock.Spans = append(lock.Spans, extent.Whole(id))
	}
	return r.serve(epoch, lock, func(t *term) error {
		if err := t.writable(); err != nil {
			return err
		}
		changes, err := plan(t)
		if err != nil {
			return err
		}
		if len(changes) == 0 {
			return t.announceRepetition()
		}
		defer t.admit(-len(changes))
		if t.admit(len(changes)) > unfinishedMax {
			return ashlar.Overloaded
		}
		if err := t.replicate(&protocol.Op{Changes: changes}); err != nil {
			return err
		}
		return t.mark((*protocol.Sequencer).Publish, true)
	})
}

// admit counts the changes of a running layer operation, and returns the total for all running and unfinished operations.
func (t *term) admit(changes int) (total int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, op := range t.state.Unfinished {
		total += len(op.Changes)
	}
	t.admitted += changes
	return total + t.admitted
}

// delayMerges makes blocksMayMove fail until the result is called.
func (t *term) delayMerges() (resume func()) {
	add := func(n int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.mergeDelays += n
	}
	add(1)
	return func() { add(-1) }
}

// blocksMayMove fails while a resynchronization or a search relies on the layers in which the blocks are (I-16).
func (t *term) blocksMayMove() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mergeDelays > 0 {
		return fmt.Errorf("%w: a replica is being resynchronized or searched", ashlar.Busy)
	}
	return nil
}

// Cut raises the generation of a layer, and truncates or freezes it (I-10). It is safe to repeat.
func (r *Replica) Cut(epoch ashlar.Epoch, c protocol.Cut) error {
	invalid := func(z extent.Span) bool {
		return z.Start >= z.End || z.End > extent.Endless || z.End%extent.BlockSize != 0
	}
	if len(c.Zeros) > changesMax || slices.ContainsFunc(c.Zeros, invalid) || len(c.Children) > 0 && slices.Min(c.Children) <= c.Layer {
		return fmt.Errorf("%w: the cut of layer %d has a wrong range, or a child whose number is not higher", ashlar.Invalid, c.Layer)
	}
	return r.changeLayers(epoch, append([]ashlar.LayerID{c.Layer}, c.Children...), func(t *term) ([]protocol.Change, error) {
		record, err := t.Disk.Layer(c.Layer)
		t.mu.Lock()
		removed := t.removed[c.Layer]
		t.mu.Unlock()
		if err != nil || removed {
			return nil, err
		}
		// A child can exist after an accepted loss. Its generation must not go back.
		var children []ashlar.LayerID
		for _, id := range c.Children {
			if child, err := t.Disk.Layer(id); err != nil {
				return nil, err
			} else if child.Family == 0 {
				children = append(children, id)
			}
		}
		c.Children = children
		changes := c.Changes(record)
		if len(c.Zeros) == 0 && len(changes) > 0 { // a truncation frees space
			err = t.checkRoom(changes, true)
		}
		return changes, err
	})
}

// Delete deletes layers or their tombstones. It is safe to repeat. For a tombstone it can fail like Merge.
func (r *Replica) Delete(epoch ashlar.Epoch, layers []ashlar.LayerID) error {
	return r.changeLayers(epoch, layers, func(t *term) (changes []protocol.Change, err error) {
		for _, id := range layers {
			record, err := t.Disk.Layer(id)
			if err == nil && record.Tombstone { // a syncing replica can still have the layer's blocks
				err = t.blocksMayMove()
			}
			if err != nil {
				return nil, err
			}
			changes = append(changes, protocol.RecordChanges(id, record, protocol.Layer{}, extent.Version{})...)
		}
		t.mu.Lock()
		for _, id := range layers {
			t.removed[id] = true
		}
		crowded := len(t.removed) > removedMax
		t.mu.Unlock()
		if crowded {
			t.report(Renew, 0, nil)
		}
		return changes, nil
	})
}

// Merge moves what shows of a frozen layer into its only child, and leaves a tombstone. It is safe to repeat.
// It fails with Busy during a resynchronization or a Search.
func (r *Replica) Merge(epoch ashlar.Epoch, lower, upper ashlar.LayerID) error {
	if err := r.importLayers(epoch, lower, upper); err != nil {
		return err
	}
	return r.changeLayers(epoch, []ashlar.LayerID{lower, upper}, func(t *term) ([]protocol.Change, error) {
		record, err := t.Disk.Layer(lower)
		if err != nil || !record.Live() {
			return nil, err
		}
		children, err := t.children(lower, record.Family)
		switch {
		case err != nil:
			return nil, err
		case len(children) == 0 && record.Generation == protocol.Merging: // the old release has left only hidden blocks
			return tombstoneChanges(lower, record), t.blocksMayMove()
		case !slices.Equal(children, []ashlar.LayerID{upper}):
			return nil, fmt.Errorf("%w: cannot merge layer %d into layer %d, because its children are %v", ashlar.Invalid, lower, upper, children)
		}
		return protocol.MergeChanges(lower, upper, record.Family), t.blocksMayMove()
	})
}

func tombstoneChanges(id ashlar.LayerID, record protocol.Layer) []protocol.Change {
	return protocol.RecordChanges(id, record, protocol.Layer{Family: record.Family, Tombstone: true}, extent.Version{})
}

// MergeDown is like Merge, but the lower layer stays, and gets the children of the upper one, which must be frozen.
// It finishes the downward merges of a release up to 0.15.0, because other groups may have finished them already.
func (r *Replica) MergeDown(epoch ashlar.Epoch, lower, upper ashlar.LayerID) error {
	if err := r.importLayers(epoch, lower, upper); err != nil {
		return err
	}
	// step runs a layer operation unless the merge is complete.
	var children []ashlar.LayerID
	step := func(locked []ashlar.LayerID, plan func(protocol.Layer) ([]protocol.Change, error)) error {
		return r.changeLayers(epoch, append([]ashlar.LayerID{lower, upper}, locked...), func(t *term) ([]protocol.Change, error) {
			record, err := t.Disk.Layer(upper)
			if children = nil; err != nil || !record.Live() {
				return nil, err
			}
			if record.Parent != lower {
				return nil, fmt.Errorf("%w: cannot merge layer %d into layer %d, because it lies on layer %d", ashlar.Invalid, upper, lower, record.Parent)
			}
			if children, err = t.children(upper, record.Family); err != nil {
				return nil, err
			}
			changes, err := plan(record)
			return changes, cmp.Or(err, t.blocksMayMove())
		})
	}
	err := step(nil, func(record protocol.Layer) ([]protocol.Change, error) {
		return protocol.MergeDownChanges(lower, upper, record.Family), nil
	})
	for more := true; more && err == nil; more = len(children) > 0 {
		moved := children[:min(len(children), changesMax/2)]
		err = step(moved, func(record protocol.Layer) (changes []protocol.Change, err error) {
			if len(children) == 0 {
				return tombstoneChanges(upper, record), nil
			}
			return r.relink(slices.DeleteFunc(slices.Clone(moved), func(id ashlar.LayerID) bool { return !slices.Contains(children, id) }), lower)
		})
	}
	return err
}

// relink returns the changes that put layers on another parent.
func (r *Replica) relink(layers []ashlar.LayerID, parent ashlar.LayerID) (changes []protocol.Change, err error) {
	for _, id := range layers {
		record, err := r.Disk.Layer(id)
		if err != nil {
			return nil, err
		}
		want := record
		want.Parent = parent
		changes = append(changes, protocol.RecordChanges(id, record, want, extent.Version{})...)
	}
	return changes, nil
}

func (r *Replica) children(parent, family ashlar.LayerID) (children []ashlar.LayerID, err error) {
	layers, err := r.Disk.Family(family)
	for _, id := range layers {
		record, err := r.Disk.Layer(id)
		if err != nil {
			return nil, err
		}
		if record.Parent == parent {
			children = append(children, id)
		}
	}
	return children, err
}
