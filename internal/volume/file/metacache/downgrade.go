package metacache

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A volume snapshot must recall every exclusive lease in the volume, and a client has one for each
// file that it has created. The client therefore downgrades the leases that it no longer changes.

const (
	// DowngradeEvery is the interval between two scans for unchanged inodes. A lease is downgraded
	// when its inode was not changed between two scans.
	DowngradeEvery = 5 * time.Second
	// downgradeAbove is the number of exclusive leases up to which a client downgrades none.
	downgradeAbove = 32
)

// scheduleDowngrade is called when a lease becomes exclusive. leases.mu must be held.
func (t *Tree) scheduleDowngrade() {
	if l := &t.leases; !l.downgrading && len(l.m) > downgradeAbove {
		l.downgrading = true
		t.o.Clock.AfterFunc(DowngradeEvery, t.downgrade)
	}
}

// downgrade makes one scan, and schedules the next one if there are still many exclusive leases.
func (t *Tree) downgrade() {
	if t.work.Base.Err() != nil {
		return
	}
	// Batches let an application change the files that still wait for their turn.
	for batch := range slices.Chunk(t.unchanged(), evictBatch) {
		t.lower(t.stillUnchanged(batch), wire.LeaseShared)
	}
}

// unchanged returns the inodes with an exclusive lease that were not changed since the previous call.
func (t *Tree) unchanged() (inos []ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	exclusive := 0
	for ino, x := range l.m {
		if x.mode == wire.LeaseExclusive {
			if exclusive++; x.unchanged {
				inos = append(inos, ino)
			}
		}
		x.unchanged = x.mode == wire.LeaseExclusive
	}
	if l.downgrading = false; exclusive <= downgradeAbove {
		return nil
	}
	t.scheduleDowngrade()
	return inos
}

// stillUnchanged removes the inodes that are open, or were changed after the scan.
func (t *Tree) stillUnchanged(inos []ashlar.Inode) []ashlar.Inode {
	t.files.Lock()
	defer t.files.Unlock()
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(inos, func(ino ashlar.Inode) bool {
		x := l.m[ino]
		return x == nil || !x.unchanged || x.mode != wire.LeaseExclusive || x.giving != nil || t.files.IsOpen(ino)
	})
}
