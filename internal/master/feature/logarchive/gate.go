package logarchive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// gateTimeout is how long a request waits for the archive. Later requests do not wait until the archive has caught up.
const gateTimeout = 2 * time.Second

// hedgeAfter is how long a request waits for the fastest disk alone, before all disks are written.
const hedgeAfter = 20 * time.Millisecond

// gate is a leader whose requests change the layers on the disks.
type gate struct {
	leader.Leader
	a       *Archiver
	cleanup bool
}

// ForLayerChanges returns the leader that must send freezes and truncations. Its Call first waits for the archive.
func (a *Archiver) ForLayerChanges() leader.Leader { return gate{a.l, a, false} }

// ForCleanup is ForLayerChanges for merges and deletions. Its Call also fails while cleanup is held.
func (a *Archiver) ForCleanup() leader.Leader { return gate{a.l, a, true} }

var errCleanupHeld = ashlar.E("free space", ashlar.NotReady, "", errors.New("cleanup is held after a metadata restore"))

func (g gate) Call(ctx context.Context, addr string, request, reply wire.Message) error {
	if g.cleanup {
		if held, err := leader.Exists(g, key.CleanupHold()); held || err != nil {
			return cmp.Or(err, error(errCleanupHeld))
		}
	}
	if err := g.a.require(ctx); err != nil {
		return err
	}
	return g.Leader.Call(ctx, addr, request, reply)
}

// require waits until a disk has synced all applied entries, and makes them required. If the archive
// fails, the required position passes its end, which shows the gap to a restore.
func (a *Archiver) require(ctx context.Context) error {
	at, deadline := a.log.Position(), a.term.Clock.Now().Add(gateTimeout)
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.record.Backup != 0 && a.archived < at.Index {
		left, advanced := deadline.Sub(a.term.Clock.Now()), a.advanced
		if left <= 0 || a.archived < a.overdue {
			break
		}
		if alone := left - (gateTimeout - hedgeAfter); alone > 0 && slices.Contains(a.streams, a.fastest) && a.fastest.err == nil {
			a.fastest.flush()
			left = alone
		} else if a.flush(); len(a.streams) == 0 {
			a.changed.Notify()
		}
		a.mu.Unlock()
		err := a.l.Wait(ctx, advanced, left)
		if a.mu.Lock(); err != nil {
			return err
		}
	}
	if a.record.Backup != 0 && a.archived < at.Index && a.archived >= a.overdue {
		a.overdue = at.Index
	}
	if at.After(a.required) {
		a.required = at
	}
	return nil
}

// Positions returns the positions that the disks must record.
func (a *Archiver) Positions() *wire.LeaderPositions {
	a.mu.Lock()
	defer a.mu.Unlock()
	return &wire.LeaderPositions{Current: a.log.Position(), Required: a.required, Unarchived: a.record.Backup != 0 && a.archived < a.required.Index}
}

// releaseCleanup serves wire.ReleaseCleanup.
func (a *Archiver) releaseCleanup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return &wire.Empty{}, a.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		if _, held := tx.Get(key.CleanupHold()); !held {
			return "", nil
		}
		tx.Delete(key.CleanupHold())
		return "cleanup released", a.term.Events(tx, r.Peer).Add(wire.Event{Kind: wire.EventMetadata, Subject: "cleanup", What: "released"})
	})
}
