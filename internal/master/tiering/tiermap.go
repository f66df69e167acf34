package tiering

import (
	"hash/fnv"
	"math"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// weightBits is the size of the largest weight in a pool.
	weightBits = 12
	// weightPrecision is how many leading bits of a weight may be set. A weight then changes only in steps of
	// 12 to 25 percent.
	weightPrecision = 3
)

// Map returns the chunkservers' view of the tiers. forgotten becomes wire.TierMap.Forgotten.
func (c *Cluster) Map(forgotten []ashlar.PGID, scrub placement.ScrubSettings) *wire.TierMap {
	m := &wire.TierMap{Settled: c.knowsAllHolders(), Forgotten: forgotten, ScrubBandwidth: scrub.Bandwidth}
	if !scrub.Paused {
		m.ScrubEveryMs = uint64(scrub.Every.Milliseconds())
	}
	for id, r := range c.reports.nodes {
		if n := c.v.Nodes[id]; n != nil && n.Up {
			m.StripesEnabled = m.StripesEnabled || r.stripesEnabled
			m.ReclaimPools = append(m.ReclaimPools, r.reclaimPools...)
		}
	}
	slices.Sort(m.ReclaimPools)
	m.ReclaimPools = slices.Compact(m.ReclaimPools)
	weights := map[wire.ShardSetID]uint16{}
	for _, p := range c.sortedPools() {
		m.Policies = append(m.Policies, p.policy())
		c.weigh(p, weights)
	}
	awaited := c.awaited()
	for _, s := range c.v.Sets {
		set := wire.ShardSet{
			ID: s.ID, Pool: s.Pool, Code: s.Code, Epoch: s.Epoch, Weight: weights[s.ID],
			Unsettled: s.Unsettled || awaited || len(c.offers[s.ID]) > 0,
		}
		for _, h := range s.Holders {
			set.Holders = append(set.Holders, h.ShardHolder)
		}
		m.Sets = append(m.Sets, set)
	}
	for _, id := range c.v.DiskIDs() {
		if c.v.Positions(id) > 0 && c.v.Serves(id) {
			m.Disks = append(m.Disks, wire.DiskAddr{Disk: id, Addr: c.v.Nodes[c.v.Disks[id].Node].Addr})
		}
	}
	digest := fnv.New64a()
	digest.Write(key.Encode(m))
	m.Digest = max(1, digest.Sum64())
	return m
}

func (p *pool) policy() wire.TierPolicy {
	out := wire.TierPolicy{Pool: p.ID, Mode: wire.TierKeep, Code: p.code()}
	if t := p.tier; t != nil {
		out.Mode, out.AfterMs, out.Compress, out.Revision, out.Flush = wire.TierEncode, t.AfterMs, t.Compress, t.Revision, t.Flush
		if t.Removing {
			out.Mode = wire.TierRecall
		}
	}
	return out
}

// code returns the code of the settings, or else that of a set.
func (p *pool) code() wire.Code {
	if p.tier != nil && (p.tier.Code.Valid() || len(p.sets) == 0) {
		return p.tier.Code
	}
	return p.sets[0].Code
}

// weigh adds the weights of a pool's open sets. Each disk divides its free space among its open sets, and
// a set gets the smallest share of its members.
func (c *Cluster) weigh(p *pool, weights map[wire.ShardSetID]uint16) {
	var open []*placement.ShardSet
	sets := map[ashlar.DiskID]uint64{}
	for _, s := range p.sets {
		if !c.isOpen(p, s) {
			continue
		}
		open = append(open, s)
		for _, h := range s.Holders {
			if h.IsMember() {
				sets[h.Disk]++
			}
		}
	}
	shares, largest := make([]uint64, len(open)), uint64(0)
	for i, s := range open {
		shares[i] = math.MaxUint64
		for _, h := range s.Holders {
			if _, free, _ := c.space(h.Disk); h.IsMember() {
				shares[i] = min(shares[i], free/sets[h.Disk])
			}
		}
		if c.isLarge(s) {
			shares[i] /= setsPerDisk
		}
		largest = max(largest, shares[i])
	}
	for i, s := range open {
		w := shares[i] >> max(0, bits.Len64(largest)-weightBits)
		fine := max(0, bits.Len64(w)-weightPrecision)
		weights[s.ID] = uint16(max(1, w>>fine<<fine))
	}
}
