package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file refuses the changes of a tier whose result would not fit beside the other data on the disks. If
// that data grows later, the chunkservers stop the work: see wire.CheckSpare.

func refuseSpace(op, pool, what string, bytes uint64, where string, space uint64) error {
	return refuse(op, ashlar.NoSpace, pool, "%s %s of data, but %s space for only %s; %d %% of a disk must stay free for clients; delete data or add disks first",
		what, config.FormatSize(bytes), where, config.FormatSize(space), wire.SparePercent)
}

func refuseUnreported(op, pool string) error {
	return refuse(op, ashlar.Busy, pool, "some placement groups or disks have not reported their size, so the data may not fit; "+
		"resolve the problems in `ashlar status`, and try again")
}

// shardBytes returns the size of a pool's live shards on each disk.
func (c *Cluster) shardBytes(p *pool) map[ashlar.DiskID]uint64 {
	bytes := map[ashlar.DiskID]uint64{}
	for _, s := range p.sets {
		for _, h := range s.Holders {
			held, _ := c.holding(s, h)
			bytes[h.Disk] += held.Bytes
		}
	}
	return bytes
}

// checkSpace refuses settings with whose code or disks the present stripes would not fit.
func (c *Cluster) checkSpace(next *placement.Tier) error {
	const op = "set the tier of pool"
	p := c.pools[next.Pool]
	if p == nil || len(p.sets) == 0 || p.tier != nil && p.tier.Code == next.Code && slices.Equal(p.tier.Labels, next.Labels) {
		return nil
	}
	if c.awaited() {
		return refuseUnreported(op, p.Name)
	}
	shards := shardPool(p.replicas, next.Labels)
	var data, stored uint64
	converts, moves := false, false
	for _, s := range p.sets {
		bytes := c.positionBytes(s)
		data, stored = data+bytes*uint64(s.Code.Data), stored+bytes*uint64(s.Code.Shards())
		converts = converts || s.Code != next.Code && bytes > 0
		moves = moves || slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return h.IsMember() && c.lacksLabels(shards, h.Disk) })
	}
	if converts && !next.Compress {
		data = max(data, c.progress(p).ColdBytes)
	}
	if !moves && data*uint64(next.Code.Shards()) <= stored*uint64(next.Code.Data) {
		return nil
	}
	switch _, free, partial := c.v.ColdSpace(c.v.Freeing(c.f, c.shardBytes(p), nil), shards, next.Code); {
	case partial:
		return refuseUnreported(op, p.Name)
	case data > free:
		return refuseSpace(op, p.Name, "the tier has", data, "with the code "+next.Code.String()+" its disks have", free)
	}
	return nil
}

// lacksLabels reports whether a disk in service is unsuitable for a pool only because of its labels.
func (c *Cluster) lacksLabels(p *placement.Pool, id ashlar.DiskID) bool {
	return c.v.Serves(id) && !c.v.Draining(id) && !c.v.Stores(p, id)
}

// checkFlushSpace refuses a flush whose stripes would not fit. It cannot predict the effect of compression.
func (c *Cluster) checkFlushSpace(op string, p *pool) error {
	if p.tier.Compress || !c.v.Drives(p.Pool, nil).Fit(p.tier.Code) { // the status reports a lack of disks
		return nil
	}
	data, freed := uint64(0), map[ashlar.DiskID]uint64{}
	for _, g := range c.v.Groups {
		if r, _ := c.group(g); g.Pool == p.ID {
			data += r.EncodableBytes
			for _, m := range g.Members {
				freed[m.Disk] += r.EncodableBytes
			}
		}
	}
	servesOnlyOthers := func(id ashlar.DiskID) bool { _, own := freed[id]; return !own && c.v.Slots(id) > 0 }
	if _, free, partial := c.v.ColdSpace(c.v.Freeing(c.f, freed, servesOnlyOthers), p.Pool, p.tier.Code); data > free && !partial {
		return refuse(op, ashlar.NoSpace, p.Name, "the flush would encode %s of data, but the tier's disks have space for only %s; delete data or add disks first",
			config.FormatSize(data), config.FormatSize(free))
	}
	return nil
}

// checkRecallSpace refuses a removal whose replicas would not fit.
func (c *Cluster) checkRecallSpace(op string, p *pool) error {
	data, capacity := c.progress(p), c.v.Capacities(c.v.Freeing(c.f, c.shardBytes(p), nil))[p.ID]
	switch {
	case data.unreported > 0 || capacity.Partial:
		return refuseUnreported(op, p.Name)
	case data.ColdBytes > capacity.ReplicaFree:
		return refuseSpace(op, p.Name, "the tier has", data.ColdBytes, "the replicas have", capacity.ReplicaFree)
	}
	return nil
}

// neededOn returns the free bytes that a disk needs to take a position of a set. A move for the tier's labels must
// leave the disk's margin, unless the set lacks shards.
func (c *Cluster) neededOn(p *pool, s *placement.ShardSet, id ashlar.DiskID, bytes uint64) uint64 {
	if c.available(s) < s.Code.Shards() || !slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return h.IsMember() && c.lacksLabels(p.Pool, h.Disk) }) {
		return bytes
	}
	u, _ := c.f.Usage(id)
	return bytes + u.Margin()
}
