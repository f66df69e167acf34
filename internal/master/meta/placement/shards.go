package placement

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the records of cold tiers. Package tiering changes them. They are part of the View,
// because pools, drains and capacities depend on them.

// Tier has the settings of a pool's cold tier.
type Tier struct {
	Pool     uint32
	Code     wire.Code // zero if an unconfigured tier is being removed
	Labels   []string  // of the disks for shards; none means the pool's labels
	AfterMs  uint64
	Compress bool
	Revision uint64 // see wire.TierPolicy
	Flush    bool   // some group has not finished the flush of this revision
	Removing bool   // the data returns to the replicas
}

func (t *Tier) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &t.Pool)
	t.Code.Fields(c)
	codeLabels(c, &t.Labels)
	wire.U64(c, &t.AfterMs)
	wire.Bool(c, &t.Compress)
	wire.U64(c, &t.Revision)
	wire.Bool(c, &t.Flush)
	wire.Bool(c, &t.Removing)
}

// Encodes reports whether a tier takes new stripes. t may be nil.
func (t *Tier) Encodes() bool { return t != nil && !t.Removing }

// ShardSet is the record of a shard set.
type ShardSet struct {
	ID      wire.ShardSetID
	Pool    uint32
	Code    wire.Code
	Epoch   ashlar.Epoch
	Changed int64 // the operation time at which the epoch began
	Holders []Holder
	// Closed says that the set takes no new stripes, and is deleted when it is empty.
	Closed bool
	// Unsettled says that the record may lack holders, because it was restored or recreated.
	Unsettled bool
}

// Holder is a disk of a shard set.
type Holder struct {
	wire.ShardHolder
	// Whole says that the disk has missed no stripe of the set. Every complete member is whole.
	Whole bool
	// Leaving marks a source that rebalancing has replaced.
	Leaving bool
	// Session is that of a source's node when the epoch began, or 0 if the disk was out of service.
	Session ashlar.SessionID
}

// IsMember reports whether the holder is complete or filling.
func (h Holder) IsMember() bool { return h.Role == wire.HolderComplete || h.Role == wire.HolderFilling }

func (s *ShardSet) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U64(c, &s.ID)
	wire.U32(c, &s.Pool)
	s.Code.Fields(c)
	wire.U64(c, &s.Epoch)
	wire.I64(c, &s.Changed)
	wire.List(c, &s.Holders, wire.HoldersMax, func(c *wire.Codec, h *Holder) {
		h.ShardHolder.Fields(c)
		wire.Bool(c, &h.Whole)
		wire.Bool(c, &h.Leaving)
		wire.U64(c, &h.Session)
	})
	wire.Bool(c, &s.Closed)
	wire.Bool(c, &s.Unsettled)
	outside := func(h Holder) bool { return int(h.Position) >= s.Code.Shards() }
	if c.Reading() && (!s.Code.Valid() || slices.ContainsFunc(s.Holders, outside)) {
		c.Fail("shard set %016x has an invalid code or position", uint64(s.ID))
	}
}

// Member returns the index of a position's member in Holders, or -1.
func (s *ShardSet) Member(position uint8) int {
	return slices.IndexFunc(s.Holders, func(h Holder) bool { return h.Position == position && h.IsMember() })
}

// Holds reports whether a disk is a holder of any position.
func (s *ShardSet) Holds(id ashlar.DiskID) bool {
	return slices.ContainsFunc(s.Holders, func(h Holder) bool { return h.Disk == id })
}

// WholePositions counts the positions that have a whole holder on a disk that passes a test.
func (s *ShardSet) WholePositions(ok func(ashlar.DiskID) bool) (n int) {
	var seen [wire.ShardsMax]bool
	for _, h := range s.Holders {
		if h.Whole && !seen[h.Position] && ok(h.Disk) {
			seen[h.Position] = true
			n++
		}
	}
	return n
}

// loadTiers replaces the tiers and shard sets of the view by the stored ones.
func (v *View) loadTiers(tx Tx) error {
	tiers, err := loadAll[Tier](tx, key.KindTier)
	if err != nil {
		return err
	}
	if v.Sets, err = loadAll[ShardSet](tx, key.KindShardSet); err != nil {
		return err
	}
	v.Tiers, v.positions = map[uint32]*Tier{}, map[ashlar.DiskID]int{}
	for _, t := range tiers {
		v.Tiers[t.Pool] = t
	}
	for _, s := range v.Sets {
		for _, h := range s.Holders {
			v.positions[h.Disk]++
		}
	}
	return nil
}

// ConcernsTiers reports whether a key is that of a tier or a shard set.
func ConcernsTiers(k []byte) bool {
	return Concerns(k) && (key.KindOf(k) == key.KindTier || key.KindOf(k) == key.KindShardSet)
}

// UpdateTiers returns the view with the tiers and shard sets of a later state.
func (v *View) UpdateTiers(tx Tx) (*View, error) {
	next := *v
	return &next, next.loadTiers(tx)
}

// Set returns a shard set, or nil.
func (v *View) Set(id wire.ShardSetID) *ShardSet {
	i, ok := slices.BinarySearchFunc(v.Sets, id, func(s *ShardSet, id wire.ShardSetID) int { return cmp.Compare(s.ID, id) })
	if !ok {
		return nil
	}
	return v.Sets[i]
}

// SetsOf returns the shard sets of a pool.
func (v *View) SetsOf(pool uint32) (sets []*ShardSet) {
	for _, s := range v.Sets {
		if s.Pool == pool {
			sets = append(sets, s)
		}
	}
	return sets
}

// HasTier reports whether a pool has the settings of a tier, or shard sets.
func (v *View) HasTier(pool uint32) bool {
	return v.Tiers[pool] != nil || slices.ContainsFunc(v.Sets, func(s *ShardSet) bool { return s.Pool == pool })
}

// Positions returns how many positions of shard sets a disk holds, in any role.
func (v *View) Positions(id ashlar.DiskID) int { return v.positions[id] }

// HoldsPool reports whether a disk has replicas or shards of a pool.
func (v *View) HoldsPool(id ashlar.DiskID, pool uint32) bool {
	return slices.ContainsFunc(v.Groups, func(g *Group) bool { return g.Pool == pool && g.Index(id) >= 0 }) ||
		slices.ContainsFunc(v.Sets, func(s *ShardSet) bool { return s.Pool == pool && s.Holds(id) })
}
