package chunkserver

import (
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Location is where a disk's directory is stored. The names are compared only within one node.
type Location struct {
	FileSystem string   // "" if it is unknown
	Drives     []string // the drives under the file system, as far as they are known
}

// devicesRetry is the number of lease renewals after which a leader of an older release is asked again.
const devicesRetry = 20

// reportDevices tells the masters which disks share a file system or a drive. A dying drive can block
// it, so the incarnation does not wait for it.
func (l *incarnation) reportDevices() {
	locations := map[ashlar.DiskID]Location{}
	for _, d := range l.present {
		if d.failed() == nil {
			locations[d.number()] = l.s.cfg.Locate(d.path)
		}
	}
	m := &wire.ReportDevices{Session: l.session, Shared: sharedDisks(locations)}
	for l.ctx.Err() == nil {
		switch err := l.s.cfg.Leader.Call(l.ctx, m, nil); {
		case err == nil || l.lost(err):
			return
		case errors.Is(err, ashlar.Unsupported):
			l.s.sleep(l.ctx, devicesRetry*l.every)
		default:
			l.s.sleep(l.ctx, retryMax)
		}
	}
}

// sharedDisks returns the disks that have a file system or a drive in common with another disk. A
// volume that spans two drives joins the disks on both into one set.
func sharedDisks(locations map[ashlar.DiskID]Location) []wire.SharedDisk {
	var all []wire.SharedDisk
	for _, id := range slices.Sorted(maps.Keys(locations)) {
		all = append(all, wire.SharedDisk{Disk: id, FileSystem: id, Drive: id})
	}
	shares := map[ashlar.DiskID]bool{}
	for i := range all {
		for j := range i {
			a, b := locations[all[i].Disk], locations[all[j].Disk]
			if a.FileSystem != "" && a.FileSystem == b.FileSystem {
				all[i].FileSystem = all[j].FileSystem
			} else if !slices.ContainsFunc(a.Drives, func(drive string) bool { return slices.Contains(b.Drives, drive) }) {
				continue
			}
			shares[all[i].Disk], shares[all[j].Disk] = true, true
			low, high := min(all[i].Drive, all[j].Drive), max(all[i].Drive, all[j].Drive)
			for k := range all {
				if all[k].Drive == high {
					all[k].Drive = low
				}
			}
		}
	}
	return slices.DeleteFunc(all, func(d wire.SharedDisk) bool { return !shares[d.Disk] })
}
