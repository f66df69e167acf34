package master

import (
	"cmp"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The defaults of TrashConfig.
const (
	TrashRetentionDefault = 24 * time.Hour
	TrashEntriesDefault   = 10_000_000
	TrashHeadroomDefault  = 2 << 30
)

const (
	// trashRounds bounds the commits of one kind of purge before the others get their turn.
	trashRounds = 64
	// trashEventEvery is the least time between two events about one cause of purges.
	trashEventEvery = 10 * time.Minute
	// After a purge, the leader waits for the disks to report the freed space. It waits for at least
	// trashSettleMin, and for up to trashSettleMax while deletions are queued.
	trashSettleMin = 3 * time.Second
	trashSettleMax = 30 * time.Second
	// trashBoostMax bounds the factor by which file sizes may overstate the space that a purge frees.
	trashBoostMax = 1 << 20
)

// TrashConfig has the settings of the trash. A zero field selects its default.
type TrashConfig struct {
	// Retention applies to new volumes. If it is negative, new volumes have no trash.
	Retention time.Duration
	// Entries is the most entries in all trashes together.
	Entries uint64
	// Headroom is the space on each disk that the trash never uses, in bytes.
	Headroom uint64
}

func (c *TrashConfig) setDefaults() {
	c.Retention = cmp.Or(c.Retention, TrashRetentionDefault)
	c.Entries = cmp.Or(c.Entries, TrashEntriesDefault)
	c.Headroom = cmp.Or(c.Headroom, TrashHeadroomDefault)
}

// trashBytes is the size of the trashed files in each pool. A map is not changed after it was published.
type trashBytes struct {
	atomic.Pointer[map[uint32]uint64]
}

func (t *trashBytes) in(pool uint32) uint64 {
	if all := t.Load(); all != nil {
		return (*all)[pool]
	}
	return 0
}

// trashKeeper is the state of the goroutine that purges the trash.
type trashKeeper struct {
	l       *lead
	clock   int64      // namespace.TrashClock
	counted clock.Time // the moment up to which clock has counted
	pools   map[uint32]*shortage
	reports map[string]*purgeReport // by cause
}

// shortage tracks the purges for a pool whose effect the disks have not reported yet.
type shortage struct {
	covered uint64 // bytes of the shortage that these purges are expected to free
	since   clock.Time
	boost   uint64 // sizes are divided by it, because holes and shared data free nothing
}

// purgeReport sums the purges that no event has mentioned yet.
type purgeReport struct {
	namespace.Purged
	logged clock.Time
}

// driveTrash is the goroutine that purges the trash: when retention ends, and when the trash must give way.
func (l *lead) driveTrash() {
	k := &trashKeeper{l: l, counted: l.m.clk.Now(), pools: map[uint32]*shortage{}, reports: map[string]*purgeReport{}}
	for busy := false; l.ctx.Err() == nil; {
		if !busy && l.await(l.ctx, nil, l.m.cfg.Tick) != nil {
			return
		}
		if busy = false; l.m.initialised.Load() && l.m.node.Load().LeaseValid() {
			var err error
			busy, err = k.look()
			l.logged("cannot purge the trash", err)
		}
	}
}

func (k *trashKeeper) trashes() (all []namespace.TrashInfo, err error) {
	err = k.l.view(func(tx meta.Tx) error {
		if all, err = namespace.Trashes(tx); err == nil {
			k.clock, err = namespace.TrashClock(tx)
		}
		return err
	})
	return all, err
}

// look does the work that is due, and reports whether more is left.
func (k *trashKeeper) look() (more bool, err error) {
	all, err := k.trashes()
	if err != nil {
		return false, err
	}
	sizes, entries, step := map[uint32]uint64{}, uint64(0), time.Duration(0)
	for _, t := range all {
		if _, filled := t.Next(); filled && (step == 0 || clockStep(t.Retention) < step) {
			step = clockStep(t.Retention)
		}
		entries += t.Entries
		if _, images := ashlar.ImagePool(t.Volume.Name); !images { // the size of a thin image says little about its space
			sizes[t.Volume.Pool] += t.Bytes + t.Usage.Bytes
		}
	}
	k.l.trashBytes.Store(&sizes)
	if step == 0 {
		k.counted = k.l.m.clk.Now()
		clear(k.pools)
	} else if more, err = k.giveWay(all, entries); err == nil {
		err = k.advanceClock(step)
	}
	for n := 0; n < len(all) && err == nil; n++ {
		var purged bool
		purged, err = k.expire(&all[n])
		more = more || purged
	}
	return more && err == nil, err
}

// clockStep returns how often the clock must be stored for a retention.
func clockStep(retention int64) time.Duration {
	return min(max(time.Duration(retention)/16, time.Second), time.Minute)
}

func (k *trashKeeper) advanceClock(step time.Duration) error {
	now := k.l.m.clk.Now()
	passed := now.Sub(k.counted)
	if passed < step {
		return nil
	}
	// A deletion has the clock's last value, so one advance must not exceed the margin that expire allows.
	k.counted = now // even if the change seems to fail: no time is counted twice
	return k.l.change(k.l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		namespace.SetTrashClock(tx, k.clock+int64(min(passed, 2*step)))
		return "", nil
	})
}

// expire purges some of the entries whose retention has ended, and reports whether it did.
func (k *trashKeeper) expire(t *namespace.TrashInfo) (bool, error) {
	at, filled := t.Next()
	var p namespace.Purge
	if t.Retention > 0 {
		end := k.clock - int64(2*clockStep(t.Retention)) - t.Retention
		p = namespace.Purge{Until: &namespace.TrashTime{Clock: end, Time: math.MaxInt64}, SpareOpen: true}
		filled = filled && at.Clock <= end
	}
	if !filled && t.Volume.Name != "" { // the record of an erased volume's trash is deleted too
		return false, nil
	}
	done, err := k.purge(t, p, purgeReason{text: "its retention has ended", holds: func(tx meta.Tx, _ *namespace.Purge) (bool, error) {
		return !namespace.RetentionChanged(tx, t), nil
	}})
	return done.Entries > 0, err
}

// giveWay purges the oldest entries while a pool is short of space or the trash has too many entries.
func (k *trashKeeper) giveWay(all []namespace.TrashInfo, entries uint64) (more bool, err error) {
	l := k.l
	if limit := l.m.cfg.Trash.Entries; entries > limit {
		if _, more, err = k.purgeOldest(0, namespace.Purge{Entries: entries - limit}, overLimit(limit)); err != nil {
			return false, err
		}
	}
	v, err := l.current()
	if err != nil {
		return false, err
	}
	f := l.factsOf(v)
	for _, p := range v.Pools {
		if t, _ := namespace.OldestTrash(all, func(t *namespace.TrashInfo) bool { return t.Volume.Pool == p.ID }); t == nil {
			delete(k.pools, p.ID)
			continue
		}
		need := k.uncovered(p.ID, v.Shortage(f, p, spaceOf{l}.capacity(p.ID), l.m.cfg.Trash.Headroom))
		if need == 0 {
			continue
		}
		s := k.pools[p.ID]
		want := min(need, math.MaxUint64/trashBoostMax) * s.boost
		freed, left, err := k.purgeOldest(p.ID, namespace.Purge{Bytes: want}, k.shortOfSpace(v, p))
		if err != nil {
			return false, err
		}
		s.covered, more = s.covered+min(need, freed/s.boost), more || left
	}
	return more, nil
}

// purgeReason is the reason for a purge.
type purgeReason struct {
	text  string // for events
	early bool   // the retention has not ended
	// holds checks the reason again in the transaction that purges. It may reduce the purge.
	holds func(meta.Tx, *namespace.Purge) (bool, error)
}

func overLimit(limit uint64) purgeReason {
	return purgeReason{fmt.Sprintf("the trash is limited to %d entries", limit), true, func(tx meta.Tx, p *namespace.Purge) (bool, error) {
		all, err := namespace.Trashes(tx)
		var entries uint64
		for _, t := range all {
			entries += t.Entries
		}
		p.Entries = min(p.Entries, entries-min(entries, limit))
		return p.Entries > 0, err
	}}
}

// shortOfSpace holds by the latest reports of the disks.
func (k *trashKeeper) shortOfSpace(v *placement.View, p *placement.Pool) purgeReason {
	return purgeReason{"pool " + p.Name + " is short of space", true, func(meta.Tx, *namespace.Purge) (bool, error) {
		return v.Shortage(k.l.factsOf(v), p, spaceOf{k.l}.capacity(p.ID), k.l.m.cfg.Trash.Headroom) > 0, nil
	}}
}

// uncovered returns the part of a pool's shortage that recent purges do not account for.
func (k *trashKeeper) uncovered(pool uint32, short uint64) uint64 {
	s, now := k.pools[pool], k.l.m.clk.Now()
	switch {
	case short == 0:
		delete(k.pools, pool)
		return 0
	case s == nil:
		s = &shortage{since: now, boost: 1}
		k.pools[pool] = s
	case now.Sub(s.since) > trashSettleMax || now.Sub(s.since) > trashSettleMin && !k.deleting():
		if short > s.covered/2 {
			s.boost = min(4*s.boost, trashBoostMax)
		} else {
			s.boost = 1
		}
		s.covered, s.since = 0, now
	}
	return short - min(short, s.covered)
}

// deleting reports whether chunkservers may still have deleted data to remove.
func (k *trashKeeper) deleting() bool {
	queued, err := query(k.l, func(tx meta.Tx) ([]namespace.Deletion, error) { return namespace.Deletions(tx, 0, 1) })
	return err != nil || len(queued) > 0
}

// purgeOldest purges the oldest deletions in a pool, or with pool 0 in the cluster, up to the limit
// in p. It returns the freed bytes, and whether it stopped early to let other work go first.
func (k *trashKeeper) purgeOldest(pool uint32, p namespace.Purge, why purgeReason) (freed uint64, more bool, err error) {
	for range trashRounds {
		all, err := k.trashes()
		if err != nil {
			return freed, false, err
		}
		var t *namespace.TrashInfo
		t, p.Until = namespace.OldestTrash(all, func(t *namespace.TrashInfo) bool { return t.Volume.Pool == pool || pool == 0 && t.Entries > 0 })
		if t == nil {
			return freed, false, nil
		}
		done, err := k.purge(t, p, why)
		if freed += done.Bytes; err != nil || done == (namespace.Purged{}) || done.Bytes >= p.Bytes && done.Entries >= p.Entries {
			return freed, false, err
		}
		p.Bytes, p.Entries = p.Bytes-min(p.Bytes, done.Bytes), p.Entries-min(p.Entries, done.Entries)
	}
	return freed, true, nil
}

// purge makes one commit of namespace.PurgeTrash.
func (k *trashKeeper) purge(t *namespace.TrashInfo, p namespace.Purge, why purgeReason) (done namespace.Purged, err error) {
	l, now := k.l, k.l.m.clk.Now()
	report, known := k.reports[why.text]
	if !known {
		report = new(purgeReport)
	}
	logs := why.early && (!known || now.Sub(report.logged) >= trashEventEvery)
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (_ string, err error) {
		if holds, err := why.holds(tx, &p); !holds || err != nil {
			return "", err
		}
		if done, err = namespace.PurgeTrash(tx, l.timestamp(), t.ID, p); err != nil {
			return "", err
		}
		log := l.events(tx, nil)
		if done.Volume {
			err = log.Add(wire.Event{Kind: wire.EventTrash, Subject: t.Volume.Name, What: "deleted volume erased permanently", Cause: why.text})
		} else if log.Source = event.Programs; logs {
			err = log.Add(wire.Event{Kind: wire.EventTrash, Subject: t.Volume.Name, Cause: why.text, What: fmt.Sprintf(
				"gives way, oldest entries first: %d entries with %s purged before the end of their retention",
				report.Entries+done.Entries, config.FormatSize(report.Bytes+done.Bytes))})
		}
		return "trash purged", err
	})
	switch {
	case err != nil:
		return namespace.Purged{}, err
	case done == namespace.Purged{}:
	case done.Volume:
		l.tidy()
	case logs:
		k.reports[why.text] = &purgeReport{logged: now}
	default:
		report.Entries, report.Bytes = report.Entries+done.Entries, report.Bytes+done.Bytes
	}
	return done, nil
}

// trash adds the trash of each volume, and the deleted volumes, to the report.
func (r *report) trash(tx meta.Tx) error {
	all, err := namespace.Trashes(tx)
	byVolume := map[uint32]ashlar.TrashStatus{}
	for _, t := range all {
		byVolume[uint32(t.ID)] = ashlar.TrashStatus{Retention: time.Duration(t.Retention).Seconds(), Entries: t.Entries, Bytes: t.Bytes}
		if t.Deleted != nil {
			r.s.DeletedVolumes = append(r.s.DeletedVolumes, ashlar.DeletedVolume{
				ID: uint32(t.ID), Name: t.Volume.Name, Pool: t.Volume.PoolName, Deleted: time.Unix(0, t.Deleted.Time).UTC(),
				Inodes: t.Usage.Inodes, Bytes: t.Usage.Bytes,
			})
		}
	}
	for n := range r.s.Volumes {
		r.s.Volumes[n].Trash = byVolume[r.s.Volumes[n].ID]
	}
	for n := range r.s.Images {
		r.s.Images[n].Trash = byVolume[r.s.Images[n].Volume]
	}
	return err
}
