package master

import (
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (l *leaderCore) Facts(v *placement.View) *placement.Facts {
	usage := map[ashlar.DiskID]placement.Usage{}
	damaged := map[ashlar.DiskID]uint64{}
	sizes := map[ashlar.NodeID]map[ashlar.PGID]uint64{}
	silent := map[status.Replica]time.Duration{}
	at, now := l.OperationTime(), l.m.clk.Now()
	cold := l.features.tiers.Totals()
	l.sessMu.Lock()
	for id, d := range v.Disks {
		if s := l.servers[d.Node]; s != nil {
			if in, ok := s.disks[d.UUID]; ok {
				u, shards := s.usage(&in, at-int64(now.Sub(s.renewed))), cold.Disks[id]
				u.Free = max(u.Free, min(u.Total-min(u.Reserve, u.Total), u.Free+shards.RetiredBytes)) // they give way
				usage[id] = u
				damaged[id] = in.Damaged - min(in.Inherited, in.Damaged) + shards.Damaged
			}
		}
	}
	for node, s := range l.servers {
		sizes[node] = s.sizes
		for _, x := range s.silent {
			if g := v.Group(x.Group); g != nil && g.Members[g.Primary()].Node == node {
				silent[status.Replica{Group: x.Group, Disk: x.Disk}] = time.Duration(x.Ms) * time.Millisecond
			}
		}
	}
	l.sessMu.Unlock()
	return &placement.Facts{
		Now: at, RepairAfter: l.m.cfg.RepairAfter,
		Usage:   func(id ashlar.DiskID) (placement.Usage, bool) { u, ok := usage[id]; return u, ok },
		Size:    func(id ashlar.PGID) (uint64, bool) { return sizeOf(v.Group(id), sizes) },
		Damaged: func(id ashlar.DiskID) uint64 { return damaged[id] },
		Silent:  func(g ashlar.PGID, d ashlar.DiskID) time.Duration { return silent[status.Replica{Group: g, Disk: d}] },
		Cold:    func(pool uint32) placement.ColdData { return cold.Pool(v, pool) },
		Slow:    l.features.slow.SlowDisks(v),
	}
}

// sizeOf returns the largest size that the in-sync members of a group have reported. g may be nil.
func sizeOf(g *placement.Group, byNode map[ashlar.NodeID]map[ashlar.PGID]uint64) (size uint64, measured bool) {
	if g == nil {
		return 0, false
	}
	for _, m := range g.Members {
		// A member that is being copied to has only a part of the group.
		if n, ok := byNode[m.Node][g.ID]; ok && m.State == ashlar.InSync {
			size, measured = max(size, n), true
		}
	}
	return size, measured
}

// recordSizes records the group sizes of a renewal. Facts keep the earlier map.
func (s *server) recordSizes(sizes []wire.GroupSize) {
	if !slices.ContainsFunc(sizes, func(g wire.GroupSize) bool { n, ok := s.sizes[g.Group]; return !ok || n != g.Bytes }) {
		return
	}
	next := make(map[ashlar.PGID]uint64, len(s.sizes)+len(sizes))
	maps.Copy(next, s.sizes)
	for _, g := range sizes {
		next[g.Group] = g.Bytes
	}
	s.sizes = next
}
