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
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// roundsMax bounds the commits of one kind of purge before the others get their turn.
	roundsMax = 64
	// eventEvery is the least time between two events about one cause of purges.
	eventEvery = 10 * time.Minute
)

// purgeReport sums the purges that no event has mentioned yet.
type purgeReport struct {
	trash.Purged
	logged clock.Time
}

func (k *Purger) trashes() (all []trash.Info, err error) {
	err = k.l.Read(func(tx meta.Tx) error {
		if all, err = trash.All(tx); err == nil {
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
		clear(k.short)
		clear(k.searches)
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
func (k *Purger) expire(ctx context.Context, t *trash.Info) (bool, error) {
	at, filled := t.Next()
	var p trash.PurgeLimits
	if t.Retention > 0 {
		end := k.clock - int64(2*clockStep(t.Retention)) - t.Retention
		p = trash.PurgeLimits{Until: &namespace.TrashTime{Clock: end, Time: math.MaxInt64}, SpareOpen: true}
		filled = filled && at.Clock <= end
	}
	if !filled && t.Volume.Name != "" { // the record of an erased volume's trash is deleted too
		return false, nil
	}
	done, err := k.purge(ctx, t, p, purgeReason{text: "its retention has ended", holds: func(tx meta.Tx, _ *trash.PurgeLimits) (bool, error) {
		return !trash.RetentionChanged(tx, t), nil
	}})
	return done.Entries > 0, err
}

// purgeEarly purges entries while the trash has too many, or a disk is short of space.
func (k *Purger) purgeEarly(ctx context.Context, all []trash.Info, entries uint64) (more bool, err error) {
	if limit := k.config.Entries; entries > limit {
		if more, err = k.purgeOldest(ctx, entries-limit, overLimit(limit)); err != nil {
			return false, err
		}
	}
	left, err := k.freeSpace(ctx, all)
	return more || left, err
}

// purgeReason is the reason for a purge.
type purgeReason struct {
	text  string // for events
	early bool   // the retention has not ended
	// holds checks the reason again in the transaction that purges. It may reduce the purge.
	holds func(meta.Tx, *trash.PurgeLimits) (bool, error)
}

func overLimit(limit uint64) purgeReason {
	return purgeReason{fmt.Sprintf("the trash is limited to %d entries", limit), true, func(tx meta.Tx, p *trash.PurgeLimits) (bool, error) {
		all, err := trash.All(tx)
		var entries uint64
		for _, t := range all {
			entries += t.Entries
		}
		p.Entries = min(p.Entries, entries-min(entries, limit))
		return p.Entries > 0, err
	}}
}

// purgeOldest purges a number of the cluster's oldest entries. It reports whether it stopped early to let other work go first.
func (k *Purger) purgeOldest(ctx context.Context, entries uint64, why purgeReason) (more bool, err error) {
	for range roundsMax {
		all, err := k.trashes()
		if err != nil {
			return false, err
		}
		t, until := trash.Oldest(all, func(t *trash.Info) bool { return t.Entries > 0 })
		if t == nil {
			return false, nil
		}
		done, err := k.purge(ctx, t, trash.PurgeLimits{Until: until, Entries: entries}, why)
		if err != nil || done == (trash.Purged{}) || done.Entries >= entries {
			return false, err
		}
		entries -= done.Entries
	}
	return true, nil
}

// purge makes one commit of trash.Purge.
func (k *Purger) purge(ctx context.Context, t *trash.Info, p trash.PurgeLimits, why purgeReason) (done trash.Purged, err error) {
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
		if done, err = trash.Purge(tx, env.Timestamp(), t.ID, p); err != nil {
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
		return trash.Purged{}, err
	case done == trash.Purged{}:
	case done.Volume:
		k.term.Wakeups.Volumes.Notify()
	case logs:
		k.reports[why.text] = &purgeReport{logged: now}
	default:
		report.Entries, report.Bytes = report.Entries+done.Entries, report.Bytes+done.Bytes
	}
	return done, nil
}
