package chunkserver

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// powerLoss describes the group at the time when this replica became unverified.
type powerLoss struct {
	// epoch is the last one in which the replica was in sync, or 0 if the replica is verified.
	epoch ashlar.Epoch
	// inSync are the members of that epoch. It is nil if an interrupted recovery has recorded a later one.
	inSync []ashlar.DiskID
	// resynced says that the group has continued without this replica.
	resynced atomic.Bool
}

func newPowerLoss(store *chunkstore.Disk, g ashlar.PGID) *powerLoss {
	if !store.Unverified(g) {
		return &powerLoss{}
	}
	rec := lastMembership(store, g)
	p := &powerLoss{epoch: rec.LastInSync}
	for _, m := range rec.Config.Members {
		if m.State == ashlar.InSync && rec.Config.Epoch == p.epoch {
			p.inSync = append(p.inSync, m.Disk)
		}
	}
	return p
}

// mayHaveBeenInSync reports whether a member can have been in sync at the power loss.
func (p *powerLoss) mayHaveBeenInSync(d ashlar.DiskID) bool {
	return p.epoch != 0 && (p.inSync == nil || slices.Contains(p.inSync, d))
}

// missedNoSync reports whether a member was in sync until the whole group stopped, and not since.
// A member may have failed before it recorded the last epoch. That epoch then served no request.
func (p *powerLoss) missedNoSync(d ashlar.DiskID, lastInSync ashlar.Epoch) bool {
	return p.epoch != 0 && !p.resynced.Load() && (lastInSync == p.epoch || lastInSync < p.epoch && slices.Contains(p.inSync, d))
}

// epochRecorder writes a replica's group record.
//
// An unverified primary keeps the epoch of its power loss as its last in-sync epoch until it has
// recovered. If the recovery is interrupted, the next one needs that epoch to tell which replicas are
// current (I-16). The group serves no request meanwhile.
type epochRecorder struct {
	mu    sync.Mutex
	d     *disk
	group ashlar.PGID
}

// record makes a new epoch durable (I-4).
func (r *epochRecorder) record(cfg ashlar.Group) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, at := lastMembership(r.d.store, r.group), cfg.Index(r.d.number())
	rec.Config, rec.Adopted = cfg, cfg.Epoch
	recovering := cfg.Primary() == at && r.d.store.Unverified(r.group)
	if at >= 0 && cfg.Members[at].State == ashlar.InSync && !recovering {
		rec.LastInSync = cfg.Epoch
	}
	return r.d.store.SetGroup(rec)
}

// recovered records that the primary of epoch e has verified its chunks.
func (r *epochRecorder) recovered(e ashlar.Epoch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, _ := r.d.store.Group(r.group)
	if rec.Adopted != e {
		return ashlar.WrongEpoch
	}
	if rec.LastInSync != e {
		rec.LastInSync = e
		if err := r.d.store.SetGroup(rec); err != nil {
			return err
		}
	}
	r.d.store.SetVerified(r.group)
	return nil
}
