package master

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/feature/balance"
	"github.com/ashlarfs/ashlar/internal/master/feature/bucket"
	"github.com/ashlarfs/ashlar/internal/master/feature/damage"
	"github.com/ashlarfs/ashlar/internal/master/feature/dirpool"
	"github.com/ashlarfs/ashlar/internal/master/feature/disks"
	"github.com/ashlarfs/ashlar/internal/master/feature/eventlog"
	"github.com/ashlarfs/ashlar/internal/master/feature/keydetails"
	"github.com/ashlarfs/ashlar/internal/master/feature/keys"
	"github.com/ashlarfs/ashlar/internal/master/feature/logarchive"
	"github.com/ashlarfs/ashlar/internal/master/feature/loss"
	"github.com/ashlarfs/ashlar/internal/master/feature/metabackup"
	"github.com/ashlarfs/ashlar/internal/master/feature/nfs"
	"github.com/ashlarfs/ashlar/internal/master/feature/reclaim"
	"github.com/ashlarfs/ashlar/internal/master/feature/records"
	"github.com/ashlarfs/ashlar/internal/master/feature/releases"
	"github.com/ashlarfs/ashlar/internal/master/feature/scrub"
	"github.com/ashlarfs/ashlar/internal/master/feature/slow"
	"github.com/ashlarfs/ashlar/internal/master/feature/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/feature/space"
	"github.com/ashlarfs/ashlar/internal/master/feature/tier"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/master/feature/usage"
	"github.com/ashlarfs/ashlar/internal/master/feature/volume"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// features has the features of one term. The named fields are those that the core calls.
type features struct {
	all []leader.Feature

	archive  *logarchive.Archiver
	buckets  *bucket.Manager
	events   *eventlog.Log
	keys     *keys.Manager
	keyUses  *keydetails.Tracker
	nfs      *nfs.Manager
	reclaim  *reclaim.Reclaimer
	records  *records.Watcher
	releases *releases.Registry
	slow     *slow.Monitor
	space    *space.Tracker
	tiers    *tier.Manager
	trash    *trash.Purger
}

// newFeatures constructs and connects the features. A constructor must not read the store or start work.
func newFeatures(l *leaderCore) *features {
	m, cfg := l.m, &l.m.cfg
	archive := logarchive.New(l, appliedLog{l})
	f := &features{
		archive:  archive,
		buckets:  bucket.New(l),
		events:   eventlog.New(l),
		keyUses:  keydetails.New(l, cfg.KeyRing, cfg.Server.Peers),
		nfs:      nfs.New(l),
		reclaim:  reclaim.New(archive.ForCleanup()),
		records:  records.New(l),
		releases: releases.New(l, m.memberNames, cfg.Server.Peers),
		slow:     slow.New(l),
		tiers:    tier.New(l),
	}
	f.keys = keys.New(l, cfg.KeyRing, cfg.Server.Peers, f.releases.NodeNames)
	f.space = space.New(l, func(pool uint32) uint64 { return f.trash.Bytes(pool) })
	f.trash = trash.New(l, cfg.Trash, f.space.Capacity)
	damaged, anyUnreadable := damage.New(l)
	f.all = []leader.Feature{
		f.releases.Feature(), // first, because an outdated master may be unable to load the others
		{Operations: l.coreOperations(), Tasks: l.coreTasks(), Load: l.load},
		archive.Feature(),
		balance.New(l),
		f.buckets.Feature(),
		damaged,
		disks.New(l, anyUnreadable, f.tiers.SetsNeeding),
		dirpool.New(l, space.ReservationTime),
		f.events.Feature(),
		f.keys.Feature(),
		f.keyUses.Feature(),
		loss.New(l),
		metabackup.New(l, m.store, archive, cfg.backupPlaces(), m.memberNames, f.keys.Version),
		f.nfs.Feature(),
		f.reclaim.Feature(),
		f.records.Feature(),
		scrub.New(l),
		f.slow.Feature(),
		snapshot.New(l, &l.leasing),
		f.space.Feature(),
		f.tiers.Feature(),
		f.trash.Feature(),
		usage.New(l),
		volume.New(l, l.opens.complete),
	}
	return f
}

// appliedLog implements logarchive.Log.
type appliedLog struct{ l *leaderCore }

func (a appliedLog) Position() wire.Position {
	return wire.Position{Term: a.l.term, Index: a.l.m.store.Applied(), Nonce: a.l.record.Nonce}
}

func (a appliedLog) Committed(lo, hi, maxBytes uint64) []consensus.Entry {
	return a.l.m.node.Load().Committed(lo, hi, maxBytes)
}

// sweepEvery is the period of the core's cleanup tasks.
const sweepEvery = 5 * time.Second

// coreTasks returns the core's background work, except failure detection and fencing.
func (l *leaderCore) coreTasks() []leader.Task {
	return []leader.Task{
		{Name: "promote up-to-date replicas", Every: sweepEvery, Wake: l.wakeups.Planning.Subscribe(), Step: leader.Pass(l.startPromotions)},
		{Name: "continue pending truncations", Wake: l.wakeups.LayerChanges.Subscribe(), Step: leader.Pass(l.resumeLayerChanges)},
		{Name: "assign more placement groups to a growing file", Wake: l.grown.Subscribe(), Step: l.limitNextLayout},
		{Name: "remove deleted files that are no longer open", Wake: l.wakeups.Closed.Subscribe(), Step: leader.Pass(l.reapOrphans)},
		{Name: "update the list of masters", Step: leader.Pass(l.updateMembers)},
		{Name: "measure the metadata store", Step: leader.Pass(func(context.Context) error { l.checkStoreSize(); return nil })},
		{Name: "store the operation time", Every: sweepEvery, Step: leader.Pass(l.storeTime)},
		{Name: "remove the records of ended sessions", Every: sweepEvery, Step: l.sweepSessions},
		{Name: "remove the records of expired locks", Every: sweepEvery, Step: leader.Pass(l.sweepExpiredLocks)},
	}
}
