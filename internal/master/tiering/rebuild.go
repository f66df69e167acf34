package tiering

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Rebuild is the progress of the shards that a pool is rebuilding or moving.
type Rebuild struct {
	Sets       int
	Done, Left uint64
	// LeftByNode divides Left among the nodes that receive the shards.
	LeftByNode map[ashlar.NodeID]uint64
	// Restores says that some of these sets lack redundancy, and Drains that some are leaving a draining disk.
	Restores, Drains bool
}

// Rebuilds returns the rebuilds that are in progress, by pool.
func (c *Cluster) Rebuilds() map[uint32]Rebuild {
	all := map[uint32]Rebuild{}
	for id, p := range c.pools {
		r := Rebuild{LeftByNode: map[ashlar.NodeID]uint64{}}
		for _, s := range p.sets {
			c.addRebuild(&r, s)
		}
		if r.Done = c.RebuildSizes[id] - min(r.Left, c.RebuildSizes[id]); r.Sets > 0 {
			all[id] = r
		}
	}
	return all
}

func (c *Cluster) addRebuild(r *Rebuild, s *placement.ShardSet) {
	busy, drains := false, false
	for _, h := range s.Holders {
		drains = drains || c.exists(h.Disk) && c.v.Draining(h.Disk)
		if !h.IsMember() || !c.v.Serves(h.Disk) {
			continue
		}
		left := c.bytesLeft(s, h)
		busy = busy || left > 0 || h.Role == wire.HolderFilling
		r.Left += left
		r.LeftByNode[c.v.Disks[h.Disk].Node] += left
	}
	if busy {
		r.Sets++
		r.Restores = r.Restores || !c.isObsolete(s) && c.redundancy(s, nil).reachable < s.Code.Shards()
		r.Drains = r.Drains || drains
	}
}

// NextRebuildSizes returns the most bytes that each rebuild has had left since it began. The records cannot
// tell that, because they do not list the sets that are finished.
func (c *Cluster) NextRebuildSizes() map[uint32]uint64 {
	sizes := map[uint32]uint64{}
	for id, r := range c.Rebuilds() {
		sizes[id] = r.Done + r.Left
	}
	return sizes
}
