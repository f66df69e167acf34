package chunkserver

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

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

// keysOn returns up to wire.ChunkListMax chunks of the replica on a disk, from a key on.
func (t *replica) keysOn(m ashlar.DiskID, e ashlar.Epoch, from wire.ChunkKey) ([]wire.ChunkKey, error) {
	if m == t.d.number() {
		return t.d.store.Keys(t.group, from, wire.ChunkListMax)
	}
	var rep wire.ChunkKeysReply
	err := t.call(t.job(m, e), m, e, &wire.ChunkKeys{Disk: m, Group: t.group, Epoch: e, From: from}, &rep)
	if errors.Is(err, ashlar.Unsupported) { // an older release cannot list them
		return nil, nil
	}
	return rep.Chunks, err
}
