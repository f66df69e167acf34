package replica

import (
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
		if err != nil || len(changes) == 0 {
			return err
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

// blocksMayMove fails while a resynchronization or a search relies on the layers in which the blocks are (I-16).
func (t *term) blocksMayMove() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.searches > 0 || len(t.inSync()) < len(t.peers) {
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
	return r.changeLayers(epoch, []ashlar.LayerID{lower, upper}, func(t *term) ([]protocol.Change, error) {
		record, err := t.Disk.Layer(lower)
		if err != nil || !record.Live() {
			return nil, err
		}
		children, err := t.children(lower, record.Family)
		if err != nil {
			return nil, err
		}
		if !slices.Equal(children, []ashlar.LayerID{upper}) {
			return nil, fmt.Errorf("%w: cannot merge layer %d into layer %d, because its children are %v", ashlar.Invalid, lower, upper, children)
		}
		return protocol.MergeChanges(lower, upper, record.Family), t.blocksMayMove()
	})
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
