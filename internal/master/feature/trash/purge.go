package trash

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// roundsMax bounds the commits of one kind of purge before the others get their turn.
	roundsMax = 64
	// eventEvery is the least time between two events about one cause of purges.
	eventEvery = 10 * time.Minute
	// After a purge, the leader waits for the disks to report the freed space. It waits for at least
	// reportWaitMin, and for up to reportWaitMax while deletions are queued.
	reportWaitMin = 3 * time.Second
	reportWaitMax = 30 * time.Second
	// Disks report their usage before the primaries report how much of it they will encode. backlogWait covers that delay.
	backlogWait = 5 * time.Second
	// boostMax bounds the factor by which file sizes may overstate the space that a purge frees.
	boostMax = 1 << 20
)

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

func (k *Purger) trashes() (all []namespace.TrashInfo, err error) {
	err = k.l.Read(func(tx meta.Tx) error {
		if all, err = namespace.Trashes(tx); err == nil {
			k.clock, err = namespace.TrashClock(tx)
		}
		return err
	})
	return all, err
}

// step does the work that is due, and reports whether more is left.
func (k *Purger) step(ctx context.Context) (more bool, err error) {
	all, err := k.trashes()
	if err != nil {
		return false, err
	}
	// Sum up the trashes. The shortest retention in use decides how often the clock advances.
	sizes, entries, step := map[uint32]uint64{}, uint64(0), time.Duration(0)
	for _, t := range all {
		if _, filled := t.Next(); filled && (step == 0 || clockStep(t.Retention) < step) {
			step = clockStep(t.Retention)
		}
		entries += t.Entries
		if _, images := ashlar.ImagePool(t.Volume.Name); !images { // the size of a thin image says little about its space
			for _, p := range t.Reclaimable() {
				sizes[p.ID] += p.Trashed
			}
		}
	}
	k.sizes.Store(&sizes)
	if held, err := leader.Exists(k.l, key.CleanupHold()); held || err != nil {
		return false, err
	}
	// While all trashes are empty, the clock stands still and nothing is written.
	if step == 0 {
		k.counted = k.term.Clock.Now()
		clear(k.pools)
		clear(k.shortSince)
		clear(k.passed)
	} else if more, err = k.purgeEarly(ctx, all, entries); err == nil {
		err = k.advanceClock(ctx, step)
	}
	for n := 0; n < len(all) && err == nil; n++ {
		var purged bool
		purged, err = k.expire(ctx, &all[n])
		more = more || purged
	}
	return more && err == nil, err
}

// clockStep returns how often the clock must be stored for a retention.
func clockStep(retention int64) time.Duration {
	return min(max(time.Duration(retention)/16, time.Second), time.Minute)
}

func (k *Purger) advanceClock(ctx context.Context, step time.Duration) error {
	now := k.term.Clock.Now()
	passed := now.Sub(k.counted)
	if passed < step {
		return nil
	}
	// A deletion has the clock's last value, so one advance must not exceed the margin that expire allows.
	k.counted = now // even if the change seems to fail: no time is counted twice
	return k.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		namespace.SetTrashClock(tx, k.clock+int64(min(passed, 2*step)))
		return "", nil
	})
}

// expire purges some of the entries whose retention has ended, and reports whether it did.
func (k *Purger) expire(ctx context.Context, t *namespace.TrashInfo) (bool, error) {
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
	done, err := k.purge(ctx, t, p, purgeReason{text: "its retention has ended", holds: func(tx meta.Tx, _ *namespace.Purge) (bool, error) {
		return !namespace.RetentionChanged(tx, t), nil
	}})
	return done.Entries > 0, err
}

// purgeEarly purges the oldest entries while a pool is short of space or the trash has too many entries.
func (k *Purger) purgeEarly(ctx context.Context, all []namespace.TrashInfo, entries uint64) (more bool, err error) {
	if limit := k.config.Entries; entries > limit {
		if _, more, err = k.purgeOldest(ctx, 0, namespace.Purge{Entries: entries - limit}, overLimit(limit)); err != nil {
			return false, err
		}
	}
	v, err := k.l.Placement()
	if err != nil {
		return false, err
	}
	f := k.l.Facts(v)
	for _, p := range v.Pools {
		if t, _ := namespace.OldestTrash(all, func(t *namespace.TrashInfo) bool { return t.GivesWayIn(p.ID) }); t == nil {
			delete(k.pools, p.ID)
			delete(k.shortSince, p.ID)
			continue
		}
		short := v.Shortage(f, p, k.capacity(p.ID), k.config.Headroom)
		if v.Tiers[p.ID].Encodes() {
			short = k.lasting(p.ID, short)
		}
		need := k.uncovered(p.ID, short)
		if need == 0 {
			continue
		}
		s := k.pools[p.ID]
		want := min(need, math.MaxUint64/boostMax) * s.boost
		freed, left, err := k.purgeOldest(ctx, p.ID, namespace.Purge{Bytes: want}, k.shortOfSpace(v, p))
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
func (k *Purger) shortOfSpace(v *placement.View, p *placement.Pool) purgeReason {
	return purgeReason{"pool " + p.Name + " is short of space", true, func(meta.Tx, *namespace.Purge) (bool, error) {
		return v.Shortage(k.l.Facts(v), p, k.capacity(p.ID), k.config.Headroom) > 0, nil
	}}
}

// lasting returns the shortage of a pool with a cold tier once it has lasted for backlogWait, and otherwise 0.
func (k *Purger) lasting(pool uint32, short uint64) uint64 {
	now := k.term.Clock.Now()
	if _, known := k.shortSince[pool]; short == 0 {
		delete(k.shortSince, pool)
	} else if !known {
		k.shortSince[pool] = now
	}
	if now.Sub(k.shortSince[pool]) < backlogWait {
		return 0
	}
	return short
}

// uncovered returns the part of a pool's shortage that recent purges do not account for.
func (k *Purger) uncovered(pool uint32, short uint64) uint64 {
	s, now := k.pools[pool], k.term.Clock.Now()
	switch {
	case short == 0:
		delete(k.pools, pool)
		return 0
	case s == nil:
		s = &shortage{since: now, boost: 1}
		k.pools[pool] = s
	case now.Sub(s.since) > reportWaitMax || now.Sub(s.since) > reportWaitMin && !k.deleting():
		// The disks have reported by now. If most of the shortage remains, purge more in the next round.
		if short > s.covered/2 {
			s.boost = min(4*s.boost, boostMax)
		} else {
			s.boost = 1
		}
		s.covered, s.since = 0, now
	}
	return short - min(short, s.covered)
}

// deleting reports whether chunkservers may still have deleted data to remove.
func (k *Purger) deleting() bool {
	queued, err := leader.Query(k.l, func(tx meta.Tx) ([]namespace.Deletion, error) { return namespace.Deletions(tx, 0, 1) })
	return err != nil || len(queued) > 0
}

// purgeOldest purges the oldest deletions in a pool, or with pool 0 in the cluster, up to the limit
// in p. It returns the freed bytes, and whether it stopped early to let other work go first.
func (k *Purger) purgeOldest(ctx context.Context, pool uint32, p namespace.Purge, why purgeReason) (freed uint64, more bool, err error) {
	for range roundsMax {
		all, err := k.trashes()
		if err == nil && pool != 0 {
			more, err = k.narrow(all, pool)
		}
		if err != nil {
			return freed, false, err
		}
		var t *namespace.TrashInfo
		t, p.Until = namespace.OldestTrash(all, func(t *namespace.TrashInfo) bool { return t.GivesWayIn(pool) || pool == 0 && t.Entries > 0 })
		if t == nil {
			return freed, more, nil
		}
		if p.Pool, p.From = 0, 0; t.Pools != nil {
			p.Pool, p.From = pool, t.First
		}
		done, err := k.purge(ctx, t, p, why)
		if freed += done.Bytes; err != nil || done == (namespace.Purged{}) || done.Bytes >= p.Bytes && done.Entries >= p.Entries {
			return freed, false, err
		}
		p.Bytes, p.Entries = p.Bytes-min(p.Bytes, done.Bytes), p.Entries-min(p.Entries, done.Entries)
	}
	return freed, true, nil
}

// purge makes one commit of namespace.PurgeTrash.
func (k *Purger) purge(ctx context.Context, t *namespace.TrashInfo, p namespace.Purge, why purgeReason) (done namespace.Purged, err error) {
	now := k.term.Clock.Now()
	report, known := k.reports[why.text]
	if !known {
		report = new(purgeReport)
	}
	logs := why.early && (!known || now.Sub(report.logged) >= eventEvery)
	err = k.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (_ string, err error) {
		if holds, err := why.holds(tx, &p); !holds || err != nil {
			return "", err
		}
		if done, err = namespace.PurgeTrash(tx, env.Timestamp(), t.ID, p); err != nil {
			return "", err
		}
		log := k.term.Events(tx, nil)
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
		k.term.Wakeups.Volumes.Notify()
	case logs:
		k.reports[why.text] = &purgeReport{logged: now}
	default:
		report.Entries, report.Bytes = report.Entries+done.Entries, report.Bytes+done.Bytes
	}
	return done, nil
}
