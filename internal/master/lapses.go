package master

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An NFS client whose lease has lapsed keeps its locks and open files until another client wants
// them, as with the courteous server of Linux (fs/nfsd/nfs4state.c).
const (
	// lapseTime is how long a lapsed tenant is kept at most.
	lapseTime = 24 * time.Hour
	// lapsedStateMax bounds the open and locked files of all lapsed tenants together. Each
	// tenant counts as at least lapsedStateMin, which also bounds their number.
	lapsedStateMax = 1 << 20
	lapsedStateMin = 256
)

// The reasons for removing a lapsed tenant, as the event log states them.
const (
	lapsedInTheWay = "another client needed one of them"
	lapsedTooLong  = "it did not return within 24 hours"
	lapsedTooMany  = "unresponsive clients held too many files"
)

// removeLapsed removes a tenant if it is still lapsed in a turn.
func (l *lead) removeLapsed(ctx context.Context, turn wire.Turn, why string) error {
	return l.releasing(ctx, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
		removed, more, note, err := meta.RemoveLapsed(tx, env, turn)
		if removed != nil {
			log := l.events(tx, nil)
			log.Source = event.Programs
			err = log.Add(wire.Event{
				Kind: wire.EventClient, Subject: removed.Label,
				What: "lease expired at " + removed.At + ": its locks and open files were released because " + why,
			})
		}
		return more, note, err
	})
}

// removeLapsedRivals removes the lapsed tenants whose open files conflict with an operation.
// The search may be long, so it does not run in the evaluator.
func (l *lead) removeLapsedRivals(ctx context.Context, o *wire.Operation) error {
	opens := meta.OpensOf(o.Body)
	if len(opens) == 0 {
		return nil
	}
	var rivals []wire.Turn
	err := l.view(func(tx meta.Tx) (err error) {
		rivals, err = meta.Tenants(tx).LapsedRivals(o.For.ID, opens)
		return err
	})
	for i := 0; i < len(rivals) && err == nil; i++ {
		err = l.removeLapsed(ctx, rivals[i], lapsedInTheWay)
	}
	return err
}

// lapsedTenant is what the sweep knows of a lapsed tenant.
type lapsedTenant struct {
	wire.Lapse
	machine string
	size    int // as it counts against lapsedStateMax
}

// sweepLapsed removes the lapsed tenants that keep a lock request waiting, are too old, or exceed
// lapsedStateMax. known is the result of the previous sweep, which saves counting again.
func (l *lead) sweepLapsed(known map[wire.Lapse]lapsedTenant) (map[wire.Lapse]lapsedTenant, error) {
	all, invalid, err := l.lapsedTenants(known)
	if err == nil && len(invalid) > 0 {
		err = l.deleteInvalidLapses(invalid[:min(len(invalid), releaseMax)])
	}
	if err != nil || len(all) == 0 {
		return nil, err
	}
	var blockers map[ashlar.SessionID]bool
	if _, err := l.do(l.ctx, newRequest(func(tx *layered, env *meta.Env) (_ wire.Message, _ string, err error) {
		blockers, err = lock.Blockers(tx, env.Locks)
		return nil, "", err
	})); err != nil {
		return nil, err
	}
	var kept []lapsedTenant
	known = map[wire.Lapse]lapsedTenant{}
	for _, x := range all {
		switch {
		case blockers[x.ID]:
			err = l.removeLapsed(l.ctx, x.Turn, lapsedInTheWay)
		case time.Duration(l.timestamp()-x.Since) > lapseTime:
			err = l.removeLapsed(l.ctx, x.Turn, lapsedTooLong)
		default:
			kept, known[x.Lapse] = append(kept, x), x
		}
		if err != nil {
			return nil, err
		}
	}
	for _, x := range surplus(kept, lapsedStateMax) {
		if err := l.removeLapsed(l.ctx, x.Turn, lapsedTooMany); err != nil {
			return nil, err
		}
	}
	return known, nil
}

// lapsedTenants returns all lapsed tenants, and the IDs that have an invalid lapse.
func (l *lead) lapsedTenants(known map[wire.Lapse]lapsedTenant) (all []lapsedTenant, invalid []ashlar.SessionID, err error) {
	err = l.view(func(tx meta.Tx) (err error) {
		var lapses []wire.Lapse
		if lapses, invalid, err = meta.Tenants(tx).Lapses(0, math.MaxInt); err != nil {
			return err
		}
		for _, lapse := range lapses {
			x, ok := known[lapse]
			if !ok {
				t, err := meta.Tenants(tx).Get(lapse.ID)
				if err != nil {
					return err
				}
				size, err := meta.StateOf(tx, t)
				if err != nil {
					return err
				}
				x = lapsedTenant{lapse, t.Label, max(size, lapsedStateMin)}
			}
			all = append(all, x)
		}
		return nil
	})
	return all, invalid, err
}

// deleteInvalidLapses deletes lapses that a leader before 0.8.0 has left behind.
func (l *lead) deleteInvalidLapses(ids []ashlar.SessionID) error {
	return l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		for _, id := range ids {
			_, lapsed, err := meta.Tenants(tx).Lapsed(id)
			if err != nil {
				return "", err
			}
			if !lapsed {
				meta.Tenants(tx).DeleteLapse(id)
			}
		}
		return "invalid lapses deleted", nil
	})
}

// surplus returns the tenants that must go for the rest to fit a limit. It always takes the oldest
// tenant of the machine that holds the most, so that one machine cannot displace the others.
func surplus(all []lapsedTenant, limit int) (out []lapsedTenant) {
	total, sizes, tenants := 0, map[string]int{}, map[string][]lapsedTenant{}
	for _, x := range slices.SortedStableFunc(slices.Values(all), func(a, b lapsedTenant) int { return cmp.Compare(a.Since, b.Since) }) {
		total += x.size
		sizes[x.machine] += x.size
		tenants[x.machine] = append(tenants[x.machine], x)
	}
	for machines := slices.Sorted(maps.Keys(sizes)); total > limit; {
		m := slices.MaxFunc(machines, func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) })
		x := tenants[m][0]
		total, sizes[m], tenants[m] = total-x.size, sizes[m]-x.size, tenants[m][1:]
		out = append(out, x)
	}
	return out
}
