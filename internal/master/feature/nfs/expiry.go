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

// An NFS client whose lease has expired keeps its locks and open files until another client wants
// them, as with the courteous server of Linux (fs/nfsd/nfs4state.c).
const (
	// expiredTimeMax is how long an expired client is kept at most.
	expiredTimeMax = 24 * time.Hour
	// expiredStateMax bounds the open and locked files of all expired clients together. Each
	// client counts as at least expiredStateMin, which also bounds their number.
	expiredStateMax = 1 << 20
	expiredStateMin = 256
)

// The reasons for removing an expired client, as the event log states them.
const (
	expiredInTheWay = "another client needed one of them"
	expiredTooLong  = "it did not return within 24 hours"
	expiredTooMany  = "unresponsive clients held too many files"
)

// RemoveBlocker removes an expired client whose lock another client wants.
func (f *Manager) RemoveBlocker(ctx context.Context, epoch wire.ClientEpoch) error {
	return f.removeExpired(ctx, epoch, expiredInTheWay)
}

// removeExpired removes a client if it is still expired in an ownership epoch.
func (f *Manager) removeExpired(ctx context.Context, epoch wire.ClientEpoch, why string) error {
	return leader.ChangeUntilDone(ctx, f.l, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
		removed, more, note, err := meta.RemoveExpiredClient(tx, env, epoch)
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

// RemoveConflicting removes the expired clients whose open files conflict with an operation.
// The search may be long, so it does not run in the evaluator.
func (f *Manager) RemoveConflicting(ctx context.Context, o *wire.Operation) error {
	opens := meta.OpensOf(o.Body)
	if len(opens) == 0 {
		return nil
	}
	var rivals []wire.ClientEpoch
	err := f.l.Read(func(tx meta.Tx) (err error) {
		rivals, err = meta.NFSClients(tx).ExpiredRivals(o.For.ID, opens)
		return err
	})
	for i := 0; i < len(rivals) && err == nil; i++ {
		err = f.removeExpired(ctx, rivals[i], expiredInTheWay)
	}
	return err
}

// expiredClient is what the sweep knows of an expired client.
type expiredClient struct {
	wire.NFSExpiry
	machine string
	size    int // as it counts against expiredStateMax
}

// sweepExpired removes the expired clients that keep a lock request waiting, are too old, or exceed
// expiredStateMax. known is the result of the previous sweep, which saves counting again.
func (f *Manager) sweepExpired(ctx context.Context, known map[wire.NFSExpiry]expiredClient) (map[wire.NFSExpiry]expiredClient, error) {
	all, err := f.expiredClients(known)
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
	var kept []expiredClient
	known = map[wire.NFSExpiry]expiredClient{}
	for _, x := range all {
		switch {
		case blockers[x.ID]:
			err = f.removeExpired(ctx, x.ClientEpoch, expiredInTheWay)
		case time.Duration(now-x.Since) > expiredTimeMax:
			err = f.removeExpired(ctx, x.ClientEpoch, expiredTooLong)
		default:
			kept, known[x.NFSExpiry] = append(kept, x), x
		}
		if err != nil {
			return nil, err
		}
	}
	for _, x := range surplus(kept, expiredStateMax) {
		if err := f.removeExpired(ctx, x.ClientEpoch, expiredTooMany); err != nil {
			return nil, err
		}
	}
	return known, nil
}

// expiredClients returns all expired clients.
func (f *Manager) expiredClients(known map[wire.NFSExpiry]expiredClient) (all []expiredClient, err error) {
	err = f.l.Read(func(tx meta.Tx) (err error) {
		var expiries []wire.NFSExpiry
		if expiries, err = meta.NFSClients(tx).Expiries(0, math.MaxInt); err != nil {
			return err
		}
		for _, expiry := range expiries {
			x, ok := known[expiry]
			if !ok {
				t, err := meta.NFSClients(tx).Get(expiry.ID)
				if err != nil {
					return err
				}
				size, err := meta.StateOf(tx, t)
				if err != nil {
					return err
				}
				x = expiredClient{expiry, t.Label, max(size, expiredStateMin)}
			}
			all = append(all, x)
		}
		return nil
	})
	return all, err
}

// surplus returns the clients that must go for the rest to fit a limit. It always takes the oldest
// client of the machine that holds the most, so that one machine cannot displace the others.
func surplus(all []expiredClient, limit int) (out []expiredClient) {
	total, sizes, clients := 0, map[string]int{}, map[string][]expiredClient{}
	for _, x := range slices.SortedStableFunc(slices.Values(all), func(a, b expiredClient) int { return cmp.Compare(a.Since, b.Since) }) {
		total += x.size
		sizes[x.machine] += x.size
		clients[x.machine] = append(clients[x.machine], x)
	}
	for machines := slices.Sorted(maps.Keys(sizes)); total > limit; {
		m := slices.MaxFunc(machines, func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) })
		x := clients[m][0]
		total, sizes[m], clients[m] = total-x.size, sizes[m]-x.size, clients[m][1:]
		out = append(out, x)
	}
	return out
}
