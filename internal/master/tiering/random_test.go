package tiering

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var seeds = flag.Uint64("seeds", 10, "number of random histories")

// history applies random events to a world.
type history struct {
	*world
	code     wire.Code
	restores []func()
	// destroyed has the shards that a rollback has taken from a disk, which the leader cannot know at once.
	destroyed map[slot]stripes
}

func TestRandomFailuresAndRestoresLoseNoShard(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{world: newWorld(t, seed, 5, 2), code: codes[seed%uint64(len(codes))], destroyed: map[slot]stripes{}}
			if h.code.Shards() == wire.ShardsMax {
				h.addNode(2)
			}
			h.deleting = h.checkDeletion
			h.restores = append(h.restores, h.backup())
			h.setTier(h.code)
			h.settle()
			h.write(20)
			for range 400 {
				before := h.v
				h.event()
				h.checkLayouts()
				for _, s := range h.v.Sets {
					if old := before.Set(s.ID); old != nil && s.Epoch <= old.Epoch && !slices.Equal(old.Holders, s.Holders) {
						t.Fatalf("the epoch has not risen from %+v to %+v", old, s)
					}
				}
			}
			h.recoverAll()
			h.settle()
			h.checkStored()
			if st := h.health(); !h.tierMap.Settled || st.Sets.Open != len(h.v.Sets) {
				t.Errorf("in the end, settled is %v and the sets are %+v", h.tierMap.Settled, st.Sets)
			}
		})
	}
}

func (h *history) event() {
	node, disk := ashlar.NodeID(1+h.rng.IntN(len(h.v.Nodes))), ashlar.DiskID(1+h.rng.IntN(len(h.v.Disks)))
	switch n := h.rng.IntN(100); {
	case n < 20:
		h.step()
	case n < 32:
		h.plan()
	case n < 46:
		h.report(node)
	case n < 56:
		h.fill(node)
	case n < 66:
		h.write(3)
	case n < 70:
		h.setUp(node, false)
	case n < 81:
		h.setUp(node, true)
	case n < 85:
		h.now += int64(repairTime + time.Second)
	case n < 87:
		h.editDisk(disk, func(d *placement.Disk) { d.Drain = !d.Drain })
	case n < 89:
		h.fail(disk)
	case n < 90:
		h.recoverAll()
	case n < 91:
		h.addDisk(node, diskSize)
	case n < 92:
		h.newTerm()
	case n < 95:
		h.restores = append(h.restores, h.backup())
	case n < 97:
		h.restores[h.rng.IntN(len(h.restores))]()
	case n < 98:
		h.stalled = !h.stalled
	default:
		h.rollBack(disk)
	}
}

// rollBack restarts a disk without its newer shards. It spares the stripes that have lost a shard before.
func (h *history) rollBack(disk ashlar.DiskID) {
	spared := stripes{}
	for _, files := range h.destroyed {
		maps.Copy(spared, files)
	}
	for s, files := range h.files {
		for stripe := range files {
			if s.disk == disk && stripe > len(h.written)/2 && !spared[stripe] && h.hasOnePosition(disk, s.set) {
				if delete(files, stripe); h.destroyed[s] == nil {
					h.destroyed[s] = stripes{}
				}
				h.destroyed[s][stripe] = true
			}
		}
	}
	h.setUp(h.v.Disks[disk].Node, true)
}

func (h *history) hasOnePosition(disk ashlar.DiskID, set wire.ShardSetID) bool {
	n := 0
	for position := range uint8(wire.ShardsMax) {
		if h.files[slot{disk, set, position}] != nil {
			n++
		}
	}
	return n == 1
}

// checkDeletion fails if a disk is about to delete the last copy of a shard.
func (h *history) checkDeletion(released slot) {
	for stripe := range h.files[released] {
		if !slices.ContainsFunc(h.v.DiskIDs(), func(id ashlar.DiskID) bool {
			other := slot{id, released.set, released.position}
			return id != released.disk && (h.files[other][stripe] || h.destroyed[other][stripe])
		}) {
			h.t.Fatalf("%+v deletes the last shard of stripe %d: %+v", released, stripe, h.v.Set(released.set))
		}
	}
}

// recoverAll returns every node and disk to service, and sets the tier again.
func (h *history) recoverAll() {
	h.stalled = false
	for _, id := range h.v.DiskIDs() {
		h.editDisk(id, func(d *placement.Disk) { d.Failed, d.Drain = "", false })
	}
	for _, id := range h.v.NodeIDs() {
		h.setUp(id, true)
	}
	h.setTier(h.code)
}
