package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the chunkserver's part in keeping replicas up to date while they are outside
// the in-sync set. See docs/internals/protocol/cluster.md, "Up-to-date replicas".

// introduceWait bounds one attempt at introduce. The leader may delay its answer.
const introduceWait = 10 * time.Second

// introduce promises, before the incarnation registers, that it reports changes, and names its
// unclean disks.
func (l *incarnation) introduce() error {
	ctx, cancel := context.WithTimeout(l.s.ctx, introduceWait)
	defer cancel()
	unclean := l.disksWithGroup(func(d *disk, g ashlar.PGID) bool { return d.needsRecovery(g) || d.store.InventoryRebuilt(g) })
	if err := l.promise(ctx, &wire.TrackChanges{Node: l.s.id.uuid, Incarnation: l.inc, Unclean: unclean}); err != nil {
		return err
	}
	if all := l.disksWithGroup(func(*disk, ashlar.PGID) bool { return true }); len(unclean) < len(all) {
		return nil // other nodes may be waiting for the clean disks
	}
	return l.reportRebuilds()
}

// reportRebuilds lets other unclean replicas register first. Without its catalog, a replica cannot tell that a
// chunk file is outdated or cut short, and would copy it over the intact one (I-16).
func (l *incarnation) reportRebuilds() error {
	rebuilt := l.disksWithGroup(func(d *disk, g ashlar.PGID) bool { return d.store.InventoryRebuilt(g) })
	if rebuilt == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(l.s.ctx, introduceWait)
	defer cancel()
	if err := l.s.cfg.Leader.Call(ctx, &wire.TrackRebuilds{Node: l.s.id.uuid, Disks: rebuilt}, nil); !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	return nil
}

// disksWithGroup returns the working disks on which a group meets a condition.
func (l *incarnation) disksWithGroup(match func(*disk, ashlar.PGID) bool) (disks []wire.UUID) {
	for _, d := range l.present {
		if d.failed() == nil && slices.ContainsFunc(d.store.Groups(), func(r chunkstore.GroupRecord) bool { return match(d, r.Config.ID) }) {
			disks = append(disks, d.store.UUID())
		}
	}
	return disks
}

// renewPromise repeats the promise once to each leader. The node may have been unknown
// before it registered, or the leader may have been of an earlier release.
func (l *incarnation) renewPromise(ctx context.Context, term uint64) {
	if term != l.promisedTerm && l.promise(ctx, &wire.TrackChanges{Node: l.s.id.uuid, Incarnation: l.inc}) == nil {
		l.promisedTerm = term
	}
}

// promise sends m unless the leader is of a release that does not know it. The incarnation is bound
// as soon as m is sent, because an error does not prove that no leader logged it. The empty
// message before it keeps an incarnation from being bound in a cluster with old masters.
func (l *incarnation) promise(ctx context.Context, m *wire.TrackChanges) error {
	err := l.s.cfg.Leader.Call(ctx, &wire.TrackChanges{}, nil)
	if err == nil {
		l.promised.Store(true)
		err = l.s.cfg.Leader.Call(ctx, m, nil)
	}
	if errors.Is(err, ashlar.Unsupported) {
		return nil
	}
	return err
}

// reportChange tells the masters that the group is changed in an epoch, until they have
// logged it or the epoch is over.
func (t *replica) reportChange(e ashlar.Epoch) {
	l, ctx := t.l, t.localJob(e)
	for pause := newBackoff(); ctx.Err() == nil; {
		err := l.s.cfg.Leader.Call(ctx, &wire.ReportChange{Session: l.session, Group: t.group, Epoch: e}, nil)
		switch {
		case err == nil:
			t.d.diverged.Store(true)
			t.step(nil, func(g *replication.Group) { g.Announced(e) })
			t.notify()
			return
		case errors.Is(err, ashlar.Unsupported):
			// The promise cannot be kept with this leader. A new registration raises the
			// epochs, which voids the lists that a later leader would rely on.
			l.cancel(fmt.Errorf("the chunkserver must register again, because the new leading master runs an older release: %w", err))
			return
		case errors.Is(err, ashlar.WrongEpoch), l.lost(err):
			return
		}
		pause.Wait(ctx, l.s.clk)
	}
}

// announce returns when a change that is not a write may be made in an epoch.
func (t *replica) announce(ctx context.Context, e ashlar.Epoch) error {
	done := false
	t.step(nil, func(g *replication.Group) {
		done = g.Epoch() == e && g.Announce()
		t.renewal.ordered = max(t.renewal.ordered, e)
	})
	if done {
		return nil
	}
	return t.until(ctx, func(g *replication.Group) (bool, error) {
		if g.Epoch() != e {
			return false, ashlar.WrongEpoch
		}
		return g.IsAnnounced(), nil
	})
}

// handleCheckReplica confirms that a member still holds exactly what it held when it left
// the in-sync set.
func (s *Server) handleCheckReplica(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.CheckReplica)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t.mu.Lock()
	inFlight := len(t.sm.Flying()) > 0 || !t.sm.AllCommitted()
	t.mu.Unlock()
	switch {
	case t.d.store.Unverified(m.Group):
		err = errors.New("the replica's disk was not shut down cleanly and may have lost unsynced writes")
	case inFlight: // the others may have served reads without that write
		err = errors.New("the replica had a write in flight when it left the in-sync set")
	default:
		// Clients may have been told meanwhile that its writes are durable.
		return nil, errors.Join(t.d.store.SyncGroup(m.Group), t.d.store.Failed())
	}
	return nil, ashlar.E("check replica", ashlar.Stale, t.subject(), err)
}
