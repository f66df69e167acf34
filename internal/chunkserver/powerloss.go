package chunkserver

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// powerLoss describes the group at the time when this replica became unverified.
type powerLoss struct {
	// epoch is the result of lastActiveEpoch, or 0 if the replica is verified.
	epoch ashlar.Epoch
	// inSync are the members of that epoch. It is nil if an interrupted recovery has recorded a later one.
	inSync []ashlar.DiskID
	// recovery is the last epoch that the replica began as an unverified primary. It is 0 if there is
	// none, or if the group has continued without this replica.
	recovery atomic.Uint64
}

// lastActiveEpoch returns the last epoch whose writes a replica may have received. A syncing replica
// can join the in-sync set and fail before it records that. Its last in-sync epoch would then make
// outdated replicas current (I-15).
func lastActiveEpoch(store *chunkstore.Disk, k replicaKey) ashlar.Epoch {
	rec := lastMembership(store, k.group)
	if at := rec.Config.Index(k.disk); at >= 0 && rec.Config.Members[at].State == ashlar.Syncing {
		return rec.Adopted
	}
	return rec.LastInSync
}

func newPowerLoss(store *chunkstore.Disk, k replicaKey) *powerLoss {
	if !store.Unverified(k.group) {
		return &powerLoss{}
	}
	rec := lastMembership(store, k.group)
	p := &powerLoss{epoch: lastActiveEpoch(store, k)}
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

func (p *powerLoss) describe() *wire.PowerLoss {
	return &wire.PowerLoss{Epoch: p.epoch, Recovery: ashlar.Epoch(p.recovery.Load()), InSync: p.inSync}
}

// epochRecorder writes a replica's group record.
//
// An unverified primary keeps the epoch of its power loss as its last in-sync epoch until it has
// recovered. If the recovery is interrupted, the next one needs that epoch to tell which replicas are
// current (I-16). The group accepts no write meanwhile.
type epochRecorder struct {
	mu    sync.Mutex
	d     *disk
	group ashlar.PGID
}

// record makes a new epoch durable (I-4).
func (r *epochRecorder) record(cfg ashlar.Group, loss *powerLoss) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, at := lastMembership(r.d.store, r.group), cfg.Index(r.d.number())
	rec.Config, rec.Adopted = cfg, cfg.Epoch
	switch {
	case at < 0 || cfg.Members[at].State != ashlar.InSync:
	case cfg.Primary() == at && r.d.store.Unverified(r.group):
		rec.LastInSync = max(rec.LastInSync, loss.epoch)
		loss.recovery.Store(uint64(cfg.Epoch))
	default:
		rec.LastInSync = cfg.Epoch
	}
	if err := r.d.store.SetGroup(rec); err != nil {
		return err
	}
	return forgetInSync(r.d.store, &cfg)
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
	return r.d.store.SetVerified(r.group)
}
