package chunkstore

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Syncing reports whether a sync of a group is in progress, and the disk has synced a chunk or accepted
// its writes within the given time. It does not wait for the disk.
func (d *Disk) Syncing(g ashlar.PGID, within time.Duration) bool {
	u := &d.unsynced
	if last := clock.Time(u.progress.Load()); last == 0 || d.clk.Now().Sub(last) > within {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, ls := range u.groups[g] {
		if len(ls.taken) > 0 {
			return true
		}
	}
	return false
}
