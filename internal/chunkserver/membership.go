package chunkserver

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
)

// This file has the queries of a replica about its group's configuration.

func (t *replica) epoch() ashlar.Epoch {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Epoch()
}

func (t *replica) pool() uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Config().Pool
}

func (t *replica) subject() string { return fmt.Sprintf("pg %d epoch %d", t.group, t.epoch()) }

// isPrimary reports whether this is the group's primary. It need not be serving.
func (t *replica) isPrimary() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Primary()
}

// leading returns the epoch and the in-sync disks, or no disks unless this is the serving primary.
func (t *replica) leading() (e ashlar.Epoch, inSync []ashlar.DiskID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sm.Phase() != replication.Serving || !t.recovered {
		return 0, nil
	}
	for _, m := range t.sm.Config().Members {
		if m.State == ashlar.InSync {
			inSync = append(inSync, m.Disk)
		}
	}
	return t.sm.Epoch(), inSync
}

// memberOn returns the member on a disk, or the zero value.
func (t *replica) memberOn(d ashlar.DiskID) ashlar.Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	if at := cfg.Index(d); at >= 0 {
		return cfg.Members[at]
	}
	return ashlar.Member{}
}

// peers returns the other in-sync members of the current epoch.
func (t *replica) peers(e ashlar.Epoch) []ashlar.DiskID { return t.others(e, ashlar.InSync) }

// others returns the other members of the current epoch in a state.
func (t *replica) others(e ashlar.Epoch, state ashlar.MemberState) []ashlar.DiskID {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	var out []ashlar.DiskID
	if cfg.Epoch != e {
		return nil
	}
	for _, m := range cfg.Members {
		if m.State == state && m.Disk != t.d.number() {
			out = append(out, m.Disk)
		}
	}
	return out
}

// hasOnlySyncingPeers reports whether a resync runs while no other member is in sync. t.mu must be held.
func (t *replica) hasOnlySyncingPeers() bool {
	cfg := t.sm.Config()
	return cfg.Count(ashlar.InSync) == 1 && cfg.Count(ashlar.Syncing) > 0
}

// followers returns the other members that receive writes.
func (t *replica) followers() []ashlar.DiskID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Members()
}
