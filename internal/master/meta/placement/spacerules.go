package placement

import (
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
