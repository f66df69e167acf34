package shardset

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// view is an immutable map with indexes.
type view struct {
	*wire.TierMap
	addrs  map[ashlar.DiskID]string // of the disks in service
	duties map[ashlar.DiskID][]duty // of the local disks
}

// duty is the role of a local disk in a set.
type duty struct {
	wire.ShardHolder
	set *wire.ShardSet
}

func (d duty) slot() shardstore.Slot { return shardstore.SlotOf(d.set, d.Position) }

func isMember(h wire.ShardHolder) bool {
	return h.Role == wire.HolderComplete || h.Role == wire.HolderFilling
}

func newView(m *wire.TierMap, local []Disk) *view {
	v := &view{TierMap: m, addrs: make(map[ashlar.DiskID]string, len(m.Disks)), duties: map[ashlar.DiskID][]duty{}}
	for _, d := range m.Disks {
		v.addrs[d.Disk] = d.Addr
	}
	for _, d := range local {
		v.duties[d.ID] = nil
	}
	for i := range m.Sets {
		set := &m.Sets[i]
		for _, h := range set.Holders {
			if duties, ok := v.duties[h.Disk]; ok && set.Code.Valid() && int(h.Position) < set.Code.Shards() {
				v.duties[h.Disk] = append(duties, duty{h, set})
			}
		}
	}
	return v
}

// set returns a set, or nil if the map lacks it.
func (v *view) set(id wire.ShardSetID) *wire.ShardSet {
	i, ok := slices.BinarySearchFunc(v.Sets, id, func(s wire.ShardSet, id wire.ShardSetID) int { return cmp.Compare(s.ID, id) })
	if !ok {
		return nil
	}
	return &v.Sets[i]
}

// duty returns the role of a disk at a position. The role is 0 if the disk is no holder.
func (v *view) duty(disk ashlar.DiskID, id wire.ShardSetID, position uint8) duty {
	set := v.set(id)
	if set != nil {
		for _, h := range set.Holders {
			if h.Disk == disk && h.Position == position {
				return duty{h, set}
			}
		}
	}
	return duty{set: set}
}

// activeHolders returns the holders of a set, in the order in which to read from them.
// The filling members come last, because a source deletes a shard only after its member has it.
func activeHolders(set *wire.ShardSet) []wire.ShardHolder {
	holders := make([]wire.ShardHolder, 0, len(set.Holders))
	for _, role := range [...]wire.HolderRole{wire.HolderComplete, wire.HolderSource, wire.HolderReleased, wire.HolderFilling} {
		for _, h := range set.Holders {
			if h.Role == role && int(h.Position) < wire.ShardsMax {
				holders = append(holders, h)
			}
		}
	}
	return holders
}

// members returns the member of each position, and false if a position has none.
func members(set *wire.ShardSet) ([]wire.ShardHolder, bool) {
	all := slices.DeleteFunc(slices.Clone(set.Holders), func(h wire.ShardHolder) bool { return !isMember(h) })
	for p := range set.Code.Shards() {
		if !slices.ContainsFunc(all, func(h wire.ShardHolder) bool { return int(h.Position) == p }) {
			return all, false
		}
	}
	return all, len(all) == set.Code.Shards()
}

func addrOf(h wire.ShardHolder, id wire.StripeID) wire.ShardAddr {
	return wire.ShardAddr{Disk: h.Disk, Stripe: id, Position: h.Position}
}
