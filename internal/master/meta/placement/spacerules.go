package placement

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A change of settings may move or multiply data. It must leave a margin of each disk free for clients. This file
// has the rules that refuse such a change, and that stop it if other data has taken the space since.

// Margin returns the bytes of a disk that a change of settings must leave free.
func (u Usage) Margin() uint64 { return u.size() / 100 * wire.SparePercent }

// Freeing returns facts in which the free space of each disk is what a change may use. freed has the bytes that
// the change itself frees. keepsMargin selects the disks that keep their margin. If it is nil, all do.
func (v *View) Freeing(f *Facts, freed map[ashlar.DiskID]uint64, keepsMargin func(ashlar.DiskID) bool) *Facts {
	byFileSystem := map[FileSystemID]uint64{}
	for id, bytes := range freed {
		byFileSystem[v.FileSystem(id)] += bytes
	}
	out := *f
	out.Usage = func(id ashlar.DiskID) (Usage, bool) {
		u, ok := f.usage(id)
		margin := u.Margin()
		if u.Free = min(u.size(), u.Free+byFileSystem[v.FileSystem(id)]); keepsMargin == nil || keepsMargin(id) {
			u.Free -= min(u.Free, margin)
		}
		return u, ok
	}
	return &out
}

// PoolFits returns the replicated data of a pool, and the space for it with new settings. fits is false if that space
// is too small, and the settings make matters worse.
func (v *View) PoolFits(f *Facts, m *wire.SetPool) (data, space uint64, fits bool) {
	i := slices.IndexFunc(v.Pools, func(p *Pool) bool { return p.Name == m.Name })
	if i < 0 {
		return 0, 0, true
	}
	old, next := v.Pools[i], *v.Pools[i]
	if next.Replicas, next.Domain = cmp.Or(m.Replicas, old.Replicas), cmp.Or(m.Domain, old.Domain); m.Relabel {
		next.Labels = m.Labels
	}
	own := map[ashlar.DiskID]uint64{}
	for _, g := range v.Groups {
		if g.Pool != old.ID {
			continue
		}
		data += uint64(f.size(g.ID))
		for _, m := range g.Members {
			if m.State == ashlar.InSync {
				own[m.Disk] += uint64(f.size(g.ID))
			}
		}
	}
	f = v.Freeing(f, own, nil)
	before, replicasBefore := v.replicaSpace(f, old)
	space, replicas := v.replicaSpace(f, &next)
	return data, space, data <= space || replicas == 0 || space >= before && replicas <= replicasBefore
}

// replicaSpace returns how much data fits into the free space of a pool's disks, and with how many replicas.
// A disk that has not reported counts as large enough.
func (v *View) replicaSpace(f *Facts, p *Pool) (bytes uint64, replicas int) {
	const plenty = 1 << 50
	free, seen := map[domainKey]uint64{}, map[FileSystemID]bool{}
	for _, id := range v.DiskIDs() {
		if !v.usable(p, id) || seen[v.FileSystem(id)] {
			continue
		}
		u, ok := f.usage(id)
		if seen[v.FileSystem(id)] = true; !ok {
			u.Free = plenty
		}
		free[v.domain(p, id)] += u.Free
	}
	replicas = min(int(p.Replicas), len(free))
	return replicated(free, replicas), replicas
}

// followsSettings reports whether a group needs another replica only because its pool's settings have changed.
// It has lost no replica, leaves no draining disk, and survives a failure.
func (v *View) followsSettings(g *Group) bool {
	return v.inSyncDomains(g) > 1 && !slices.ContainsFunc(g.Members, func(m ashlar.Member) bool {
		return m.State == ashlar.Offline || !v.Serves(m.Disk) || v.Draining(m.Disk)
	})
}

// keepsMargin reports whether a disk still has its margin after it has received some bytes.
func (f *Facts) keepsMargin(id ashlar.DiskID, bytes float64) bool {
	u, ok := f.usage(id)
	return !ok || bytes+float64(u.Margin()) <= float64(u.Free)
}
