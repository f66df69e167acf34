package nfs

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An NFS client whose lease has lapsed keeps its locks and open files until another client wants
// them, as with the courteous server of Linux (fs/nfsd/nfs4state.c).
const (
	// lapseTime is how long a lapsed client is kept at most.
	lapseTime = 24 * time.Hour
	// lapsedStateMax bounds the open and locked files of all lapsed clients together. Each
	// client counts as at least lapsedStateMin, which also bounds their number.
	lapsedStateMax = 1 << 20
	lapsedStateMin = 256
)

// The reasons for removing a lapsed client, as the event log states them.
const (
	lapsedInTheWay = "another client needed one of them"
	lapsedTooLong  = "it did not return within 24 hours"
	lapsedTooMany  = "unresponsive clients held too many files"
)

// RemoveBlocker removes a lapsed client whose lock another client wants.
func (f *Manager) RemoveBlocker(ctx context.Context, turn wire.Turn) error {
	return f.removeLapsed(ctx, turn, lapsedInTheWay)
}

// removeLapsed removes a client if it is still lapsed in a turn.
func (f *Manager) removeLapsed(ctx context.Context, turn wire.Turn, why string) error {
	return leader.ChangeUntilDone(ctx, f.l, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
		removed, more, note, err := meta.RemoveLapsed(tx, env, turn)
		if removed != nil {
			log := f.term.Events(tx, nil)
			log.Source = event.Programs
			err = log.Add(wire.Event{
				Kind: wire.EventClient, Subject: removed.Label,
				What: "lease expired at " + removed.At + ": its locks and open files were released because " + why,
			})
		}
		return more, note, err
	})
}

// RemoveConflicting removes the lapsed clients whose open files conflict with an operation.
// The search may be long, so it does not run in the evaluator.
func (f *Manager) RemoveConflicting(ctx context.Context, o *wire.Operation) error {
	opens := meta.OpensOf(o.Body)
	if len(opens) == 0 {
		return nil
	}
	var rivals []wire.Turn
	err := f.l.Read(func(tx meta.Tx) (err error) {
		rivals, err = meta.Tenants(tx).LapsedRivals(o.For.ID, opens)
		return err
	})
	for i := 0; i < len(rivals) && err == nil; i++ {
		err = f.removeLapsed(ctx, rivals[i], lapsedInTheWay)
	}
	return err
}

// lapsedClient is what the sweep knows of a lapsed client.
type lapsedClient struct {
	wire.Lapse
	machine string
	size    int // as it counts against lapsedStateMax
}

// sweepLapsed removes the lapsed clients that keep a lock request waiting, are too old, or exceed
// lapsedStateMax. known is the result of the previous sweep, which saves counting again.
func (f *Manager) sweepLapsed(ctx context.Context, known map[wire.Lapse]lapsedClient) (map[wire.Lapse]lapsedClient, error) {
	all, err := f.lapsedClients(known)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	// Only a transaction can see the waiting lock requests.
	var now int64
	var blockers map[ashlar.SessionID]bool
	if err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (_ string, err error) {
		blockers, err = lock.Blockers(tx, env.Locks)
		now = env.Timestamp()
		return "", err
	}); err != nil {
		return nil, err
	}
	var kept []lapsedClient
	known = map[wire.Lapse]lapsedClient{}
	for _, x := range all {
		switch {
		case blockers[x.ID]:
			err = f.removeLapsed(ctx, x.Turn, lapsedInTheWay)
		case time.Duration(now-x.Since) > lapseTime:
			err = f.removeLapsed(ctx, x.Turn, lapsedTooLong)
		default:
			kept, known[x.Lapse] = append(kept, x), x
		}
		if err != nil {
			return nil, err
		}
	}
	for _, x := range surplus(kept, lapsedStateMax) {
		if err := f.removeLapsed(ctx, x.Turn, lapsedTooMany); err != nil {
			return nil, err
		}
	}
	return known, nil
}

// lapsedClients returns all lapsed clients.
func (f *Manager) lapsedClients(known map[wire.Lapse]lapsedClient) (all []lapsedClient, err error) {
	err = f.l.Read(func(tx meta.Tx) (err error) {
		var lapses []wire.Lapse
		if lapses, err = meta.Tenants(tx).Lapses(0, math.MaxInt); err != nil {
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
				x = lapsedClient{lapse, t.Label, max(size, lapsedStateMin)}
			}
			all = append(all, x)
		}
		return nil
	})
	return all, err
}

// surplus returns the clients that must go for the rest to fit a limit. It always takes the oldest
// client of the machine that holds the most, so that one machine cannot displace the others.
func surplus(all []lapsedClient, limit int) (out []lapsedClient) {
	total, sizes, tenants := 0, map[string]int{}, map[string][]lapsedClient{}
	for _, x := range slices.SortedStableFunc(slices.Values(all), func(a, b lapsedClient) int { return cmp.Compare(a.Since, b.Since) }) {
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
