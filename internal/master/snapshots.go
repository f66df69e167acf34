package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// pauseMin is how long a snapshot first makes writers wait for the other writers. If that is not
	// enough, it lets them continue, and tries again with twice the time, up to pauseMax.
	pauseMin = time.Second
	pauseMax = 8 * time.Second
	// pauseLeases is the number of exclusive leases up to which a snapshot pauses writers at once. It
	// recalls a larger number before the pause, because most of those are idle.
	pauseLeases = 64
	// truncationPoll is how often a snapshot looks whether the pending truncations have ended.
	truncationPoll = 2 * time.Millisecond
)

// snapshots is the leader's state for volume snapshots.
type snapshots struct {
	mu     sync.Mutex
	taking map[ashlar.VolumeID]chan struct{} // closed when the snapshot is ready or abandoned
	kick   chan struct{}                     // wakes driveSnapshots
}

func (s *snapshots) init() {
	s.taking, s.kick = map[ashlar.VolumeID]chan struct{}{}, make(chan struct{}, 1)
}

// tryLock reserves a volume for taking one snapshot. If another one is being taken, unlock is nil and
// busy is closed when that ends.
func (s *snapshots) tryLock(volume ashlar.VolumeID) (unlock func(), busy <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if busy := s.taking[volume]; busy != nil {
		return nil, busy
	}
	done := make(chan struct{})
	s.taking[volume] = done
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.taking, volume)
		close(done)
	}, nil
}

func (s *snapshots) wake() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// listSnapshots serves wire.ListSnapshots outside of a session.
func (l *lead) listSnapshots(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		return namespace.ListSnapshots(tx, r.Msg.(*wire.ListSnapshots))
	})
}

// takeSnapshot serves wire.CreateSnapshot and wire.RollbackSnapshot. namespace.NeedSnapshot lists the steps.
// After any failure, driveSnapshots deletes the pending snapshot.
func (l *lead) takeSnapshot(ctx context.Context, by *rpc.Peer, o *wire.Operation, volume ashlar.VolumeID) (wire.Message, error) {
	defer l.snapshots.wake()
	unlock, busy := l.snapshots.tryLock(volume)
	for ; unlock == nil; unlock, busy = l.snapshots.tryLock(volume) {
		if err := l.awaitChange(ctx, busy); err != nil {
			return nil, err
		}
	}
	defer unlock()
	evaluate := func(sealed uint64) (wire.Message, error) {
		return l.evaluatedAs(ctx, o, func(o *wire.Operation) *request {
			r := l.audited(l.request(o), by, o)
			eval := r.eval
			r.eval = func(tx *layered, env *meta.Env) (wire.Message, string, error) {
				withSnapshot := *env
				withSnapshot.Sealed = sealed
				return eval(tx, &withSnapshot)
			}
			return r
		})
	}
	reply, err := evaluate(0)
	var need *namespace.NeedSnapshot
	if !errors.As(err, &need) {
		return reply, err // a refusal, or the result of an earlier try (I-3)
	}
	if err := l.checkSnapshotSupport(); err != nil {
		return nil, err
	}
	err = l.changeCached(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		return "create /" + wire.SnapshotsDir, namespace.PrepareSnapshot(tx, env.Timestamp(), need)
	})
	if err != nil {
		return nil, err
	}
	id, seal, err := l.beginSnapshot(ctx, need)
	if err != nil {
		return nil, err
	}
	if err := seal.finish(ctx, volume, id); err != nil {
		return nil, err
	}
	return evaluate(id)
}

// changeCached is change for inodes that clients may have cached. It recalls their leases first.
func (l *lead) changeCached(ctx context.Context, eval func(meta.Tx, *meta.Env) (note string, err error)) error {
	for {
		_, err := l.do(ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
			note, err := eval(tx, env)
			if err == nil {
				err = l.leasing.BeforeBackgroundChange(tx)
			}
			if err != nil {
				tx.Rollback()
			}
			return nil, note, err
		}))
		recall := leasing.AsRecall(err)
		if recall == nil {
			return err
		}
		end, err := l.awaitLeases(ctx, 0, recall)
		if err != nil {
			return err
		}
		defer end()
	}
}

// selectLeases is lease.Table.Select with the volumes that tx gives.
func (l *lead) selectLeases(tx meta.Tx, s lease.Selection) (inos []ashlar.Inode, complete bool) {
	return l.leases.Select(s, func(ino ashlar.Inode) ashlar.VolumeID { return namespace.VolumeOfInode(tx, ino) })
}

// recallOnce recalls the leases on some inodes, and waits for the answers. Clients may get the leases again.
func (l *lead) recallOnce(ctx context.Context, inos []ashlar.Inode, keep ashlar.LeaseMode) error {
	for first := true; first || len(inos) > 0; first = false {
		n := min(len(inos), wire.RecallsMax)
		s := l.leases.Sweep(inos[:n], keep)
		for done, changed := s.Done(); !done; done, changed = s.Done() {
			if err := l.awaitChange(ctx, changed); err != nil {
				return err
			}
		}
		inos = inos[n:]
	}
	return nil
}

// appliedLeases is selectLeases with the applied metadata.
func (l *lead) appliedLeases(s lease.Selection) (inos []ashlar.Inode, complete bool, err error) {
	err = l.view(func(tx meta.Tx) error {
		inos, complete = l.selectLeases(tx, s)
		return nil
	})
	return inos, complete, err
}

// recallAll returns when there are no more leases of a selection. Nothing may grant new ones.
func (l *lead) recallAll(ctx context.Context, s lease.Selection) error {
	for {
		inos, complete, err := l.appliedLeases(s)
		if err != nil || complete && len(inos) == 0 {
			return err
		}
		if err := l.recallOnce(ctx, inos, s.Keep); err != nil {
			return err
		}
	}
}

// beginSnapshot commits a pending snapshot at a moment at which no client buffers a change of the volume.
func (l *lead) beginSnapshot(ctx context.Context, need *namespace.NeedSnapshot) (uint64, *sealing, error) {
	writers := lease.Selection{Volume: need.Volume, Keep: ashlar.LeaseShared}
	for limit := pauseMin; ; limit = min(2*limit, pauseMax) {
		// A client that has died, or a truncation that waits for a disk, must not stop all other writers.
		inos, complete, err := l.appliedLeases(writers)
		if err != nil {
			return 0, nil, err
		}
		if len(inos) > pauseLeases || !complete || limit > pauseMin {
			if err := l.recallOnce(ctx, inos, writers.Keep); err != nil {
				return 0, nil, err
			}
		}
		if err := l.awaitOlderTruncations(ctx, need.Volume); err != nil {
			return 0, nil, err
		}
		id, seal, err := l.pauseForSnapshot(ctx, need, writers, limit)
		if id != 0 || err != nil {
			return id, seal, err
		}
	}
}

// awaitOlderTruncations waits for the truncations that are now in progress in a volume.
func (l *lead) awaitOlderTruncations(ctx context.Context, volume ashlar.VolumeID) error {
	list := func(tx meta.Tx) ([]namespace.Truncation, error) { return namespace.Truncations(tx, volume) }
	older, err := query(l, list)
	for err == nil && len(older) > 0 {
		if err := l.await(ctx, nil, truncationPoll); err != nil {
			return err
		}
		var now []namespace.Truncation
		now, err = query(l, list)
		older = slices.DeleteFunc(older, func(t namespace.Truncation) bool { return !slices.Contains(now, t) })
	}
	return err
}

// pauseForSnapshot makes writers wait for about limit at most. It returns the ID 0 if that was not enough.
func (l *lead) pauseForSnapshot(ctx context.Context, need *namespace.NeedSnapshot, writers lease.Selection, limit time.Duration) (uint64, *sealing, error) {
	pause := l.leasing.Pause(need.Volume)
	defer pause.End()
	paused, cancel := l.atMost(ctx, limit)
	defer cancel()
	for {
		err := l.recallAll(paused, writers)
		if err == nil {
			pause.StopTruncations()
			err = l.awaitOlderTruncations(paused, need.Volume)
		}
		if paused.Err() != nil && ctx.Err() == nil && l.ctx.Err() == nil {
			return 0, nil, nil
		} else if err != nil {
			return 0, nil, err
		}
		seal, err := l.beginSeal(need.Pool)
		if err != nil {
			return 0, nil, err
		}
		if id, err := l.commitSnapshot(need, writers); id != 0 || err != nil {
			return id, seal, err
		}
	}
}

// commitSnapshot commits a pending snapshot. It returns 0 if a lease or a truncation was granted after the
// committed state was looked at. It waits for the result even if the client does not, so that the
// volume stays locked until then.
func (l *lead) commitSnapshot(need *namespace.NeedSnapshot, writers lease.Selection) (uint64, error) {
	reply, err := l.do(l.ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		inos, complete := l.selectLeases(tx, writers)
		truncations, err := namespace.Truncations(tx, need.Volume)
		if err != nil || !complete || len(inos)+len(truncations) > 0 {
			return &wire.VolumeSnapshot{}, "", err
		}
		s, err := namespace.BeginSnapshot(tx, env.Timestamp(), need)
		if err != nil {
			tx.Rollback()
			return nil, "", err
		}
		return &s.VolumeSnapshot, fmt.Sprintf("snapshot %d of volume %d begins", s.ID, need.Volume), nil
	}))
	if err != nil {
		return 0, err
	}
	return reply.(*wire.VolumeSnapshot).ID, nil
}

// checkSnapshotSupport refuses a snapshot unless every master can maintain it as the leader. The first positive
// result is stored, so that a master that is down later does not prevent snapshots.
func (l *lead) checkSnapshotSupport() error {
	if stored, err := exists(l, key.SnapshotSupport()); err != nil || stored {
		return err
	}
	switch old, unknown := l.askMasters(&wire.ListSnapshots{}, &wire.SnapshotList{}); {
	case old:
		return ashlar.E("create snapshot", ashlar.Unsupported, "", errors.New("a master runs a release before 0.10.0; upgrade all masters first"))
	case unknown:
		return ashlar.E("create snapshot", ashlar.Unsupported, "", errors.New("a master is down and may run a release before 0.10.0; start or remove it first (see `ashlar status`)"))
	}
	return l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		key.StoreMark(tx, key.SnapshotSupport())
		return "all masters support volume snapshots", nil
	})
}
