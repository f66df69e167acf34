package tiering

import (
	"maps"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slot identifies a holding.
type slot struct {
	disk     ashlar.DiskID
	set      wire.ShardSetID
	position uint8
}

// Report is a chunkserver's wire.ReportTier. It never changes.
type Report struct {
	node     ashlar.NodeID
	session  ashlar.SessionID
	at       int64                  // the operation time
	seen     *wire.TierMap          // the map that the node had, or nil if that is unknown
	disks    map[ashlar.DiskID]bool // the disks of the node that were in service
	holdings map[slot]wire.Holding
	groups   map[ashlar.PGID]wire.GroupTier
	offering map[ashlar.DiskID]bool // disks with files that the records did not name

	stripesEnabled bool
	reclaimPools   []uint32
}

// NewReport returns the report of a node at an operation time. It ignores the holdings of other nodes' disks,
// and invalid ones. seen is the map with the request's digest, or nil.
func NewReport(v *placement.View, node ashlar.NodeID, m *wire.ReportTier, seen *wire.TierMap, now int64) *Report {
	r := &Report{
		node: node, session: m.Session, at: now, seen: seen, disks: map[ashlar.DiskID]bool{},
		holdings: make(map[slot]wire.Holding, len(m.Holdings)), groups: make(map[ashlar.PGID]wire.GroupTier, len(m.Groups)),
		offering: map[ashlar.DiskID]bool{}, stripesEnabled: m.StripesEnabled, reclaimPools: m.ReclaimPools,
	}
	for id, d := range v.Disks {
		if d.Node == node && v.Serves(id) {
			r.disks[id] = true
		}
	}
	for _, h := range m.Holdings {
		if r.disks[h.Disk] && h.Set != 0 {
			r.holdings[slot{h.Disk, h.Set, h.Position}] = h
			if isOffer(v, h) {
				r.offering[h.Disk] = true
			}
		}
	}
	for _, g := range m.Groups {
		r.groups[g.Group] = g
	}
	return r
}

// Offers reports whether a disk had files that the records did not name.
func (r *Report) Offers() bool { return len(r.offering) > 0 }

// isOffer reports whether a holding has files that belong into the record of its set, and is not in it.
// The files of a deleted pool are left alone.
func isOffer(v *placement.View, h wire.Holding) bool {
	if !h.Stored {
		return false
	}
	s := v.Set(h.Set)
	if s == nil {
		return v.Pool(h.Pool) != nil && h.Code.Valid() && int(h.Position) < h.Code.Shards()
	}
	return int(h.Position) < s.Code.Shards() && find(s, h.Disk, h.Position) < 0
}

// Reports has the last report of each chunkserver in one term. The zero value has none.
type Reports struct {
	nodes map[ashlar.NodeID]*Report
	// recorded has the disks whose last report had only files that the records named.
	recorded map[ashlar.DiskID]bool
}

// Add stores a report, unless a later session of its node has sent one.
func (r *Reports) Add(report *Report) {
	if r.nodes == nil {
		r.nodes, r.recorded = map[ashlar.NodeID]*Report{}, map[ashlar.DiskID]bool{}
	}
	if last := r.nodes[report.node]; last != nil && last.session > report.session {
		return
	}
	r.nodes[report.node] = report
	for id := range report.disks {
		r.recorded[id] = !report.offering[id]
	}
}

// Clone returns a copy that Add does not change.
func (r *Reports) Clone() Reports { return Reports{maps.Clone(r.nodes), maps.Clone(r.recorded)} }

// DiskTotals sums up the holdings of a disk.
type DiskTotals struct{ Bytes, RetiredBytes, Damaged, Repaired uint64 }

// Totals sums up the reports. The zero value says that none has arrived.
type Totals struct {
	Disks map[ashlar.DiskID]DiskTotals
	pools map[uint32]placement.ColdData
}

// Pool returns the figures of a pool. The view may be newer than the totals.
func (t *Totals) Pool(v *placement.View, id uint32) placement.ColdData {
	data, ok := t.pools[id]
	data.Awaited = data.Awaited || !ok && v.Tiers[id] != nil
	return data
}

// Disk sums up the holdings of a disk in service.
func (c *Cluster) Disk(id ashlar.DiskID) (sum DiskTotals) {
	if r := c.report(id); r != nil {
		for _, h := range r.holdings {
			if h.Disk == id {
				sum.add(h)
			}
		}
	}
	return sum
}

func (t *DiskTotals) add(h wire.Holding) {
	t.Bytes += h.Bytes
	t.RetiredBytes += h.RetiredBytes
	t.Damaged += h.Damaged
	t.Repaired += h.Repaired
}

// Totals sums up the reports for placement.Facts.
func (c *Cluster) Totals() *Totals {
	t := &Totals{Disks: map[ashlar.DiskID]DiskTotals{}, pools: map[uint32]placement.ColdData{}}
	for _, r := range c.reports.nodes {
		for _, h := range r.holdings {
			if c.report(h.Disk) == r {
				sum := t.Disks[h.Disk]
				sum.add(h)
				t.Disks[h.Disk] = sum
			}
		}
	}
	for id, p := range c.pools {
		t.pools[id] = c.progress(p).ColdData
	}
	return t
}

// progress sums up the reports of a pool's groups.
type progress struct {
	placement.ColdData
	unreported int                    // groups
	unfinished int                    // groups that have not reported the tier's revision as done
	paused     map[wire.TierPause]int // groups by reason
}

func (c *Cluster) progress(p *pool) progress {
	out := progress{ColdData: placement.ColdData{Awaited: c.awaited()}, paused: map[wire.TierPause]int{}}
	open := c.hasOpenSet(p)
	for _, g := range c.v.Groups {
		if g.Pool != p.ID {
			continue
		}
		r, ok := c.group(g)
		if !ok {
			out.unreported++
		}
		// Equality, because a later revision may be from before a restore of the metadata.
		if !ok || p.tier == nil || r.Done != p.tier.Revision {
			out.unfinished++
		}
		out.HotBytes += r.HotBytes
		out.BacklogBytes += r.BacklogBytes
		out.ColdBytes += r.ColdBytes
		out.StoredBytes += r.StoredBytes
		switch {
		case r.Pause == wire.TierGroupDegraded && g.Count(ashlar.Syncing) > 0 && g.Count(ashlar.InSync) >= int(p.Replicas): // a replica is moving
		case r.Pause != wire.TierRunning:
			out.paused[r.Pause]++
		case open:
			out.Running, out.Draining = true, out.Draining+r.EncodableBytes
		}
	}
	return out
}
