package master

import (
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// viewCache is the leader's decoded copy of the placement state. It is read whole once in a term. After
// that, only the changed groups are read again.
type viewCache struct {
	mu       sync.Mutex
	view     *placement.View
	revision uint64 // view has all changes up to this log index
	// allChanged and nodeChanged are the log indexes of the last changes that concern all
	// chunkservers, and the groups of one.
	allChanged  uint64
	nodeChanged map[ashlar.NodeID]uint64

	pendingMu sync.Mutex // a leaf, which the apply goroutine takes
	pending   []viewChange
}

// viewChange is a write that view may lack.
type viewChange struct {
	index    uint64
	group    ashlar.PGID // 0 if the write concerns all chunkservers
	hardware bool        // it is of a pool, node or disk
	tiers    bool        // it is of a tier or a shard set, which no Watch returns
}

// record records the writes of a log entry. It must be called before the store has them, so that no
// snapshot has a write that is not recorded.
func (c *viewCache) record(index uint64, ops []kv.Op) {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	for i := range ops {
		switch k := ops[i].Key; {
		case placement.ConcernsTiers(k):
			c.pending = append(c.pending, viewChange{index: index, tiers: true})
		case placement.Concerns(k):
			if id, ok := placement.GroupOfKey(k); ok {
				c.pending = append(c.pending, viewChange{index: index, group: id})
			} else {
				c.pending = append(c.pending, viewChange{index: index, hardware: true})
			}
		case len(k) >= 3 && k[0] == 0 && k[1] == 0 && key.Kind(k[2]) == key.KindFence:
			c.pending = append(c.pending, viewChange{index: index})
		}
	}
}

func (l *leaderCore) Placement() (*placement.View, error) {
	c := &l.views
	c.mu.Lock()
	defer c.mu.Unlock()
	revision, _ := l.m.revision()
	if c.view != nil && c.revision >= revision {
		return c.view, nil
	}
	if err := l.Read(func(tx meta.Tx) error { return c.refresh(tx, revision) }); err != nil {
		return nil, err
	}
	return c.view, nil
}

// refresh makes the view that of a snapshot, which has at least the changes up to a revision.
func (c *viewCache) refresh(tx meta.Tx, revision uint64) error {
	c.pendingMu.Lock()
	changes := slices.Clone(c.pending)
	c.pendingMu.Unlock()
	var groups []ashlar.PGID
	hardware, tiers := false, false
	for _, x := range changes {
		if hardware, tiers = hardware || x.hardware, tiers || x.tiers; x.group != 0 {
			groups = append(groups, x.group)
		}
	}
	var v *placement.View
	var err error
	if c.view == nil {
		c.allChanged, c.nodeChanged = revision, map[ashlar.NodeID]uint64{}
		v, err = placement.Load(tx)
	} else if v, err = c.view.Update(tx, groups, hardware); err == nil && tiers {
		v, err = v.UpdateTiers(tx)
	}
	if err != nil {
		return err
	}
	for _, x := range changes {
		if x.group == 0 && !x.tiers {
			c.allChanged = max(c.allChanged, x.index)
		}
		c.recordReplicas(c.view, x)
		c.recordReplicas(v, x)
	}
	c.view, c.revision = v, revision
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	c.pending = slices.DeleteFunc(c.pending, func(x viewChange) bool { return x.index <= revision })
	return nil
}

// recordReplicas records that a change concerns the nodes of its group in a view.
func (c *viewCache) recordReplicas(v *placement.View, x viewChange) {
	if v == nil || v.Group(x.group) == nil {
		return
	}
	for _, m := range v.Group(x.group).Members {
		c.nodeChanged[m.Node] = max(c.nodeChanged[m.Node], x.index)
	}
}

// changedFor returns the log index of the last change that concerns a chunkserver.
func (l *leaderCore) changedFor(node ashlar.NodeID) (uint64, error) {
	if _, err := l.Placement(); err != nil {
		return 0, err
	}
	c := &l.views
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(c.revision, max(c.allChanged, c.nodeChanged[node])), nil
}

func (l *leaderCore) PlacementChanged() <-chan struct{} {
	_, changed := l.m.revision()
	return changed
}
