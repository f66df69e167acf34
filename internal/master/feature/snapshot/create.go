package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/seal"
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

// tryLock reserves a volume for taking one snapshot. If another one is being taken, unlock is nil and
// busy is closed when that ends.
func (f *manager) tryLock(volume ashlar.VolumeID) (unlock func(), busy <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if busy := f.taking[volume]; busy != nil {
		return nil, busy
	}
	done := make(chan struct{})
	f.taking[volume] = done
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.taking, volume)
		close(done)
	}, nil
}

// takeSnapshot serves wire.CreateSnapshot and wire.RollbackSnapshot. snapshot.NeedSnapshot lists the steps.
// After any failure, cleanUp deletes the pending snapshot.
func (f *manager) takeSnapshot(ctx context.Context, by *rpc.Peer, o *wire.Operation, volume ashlar.VolumeID) (wire.Message, error) {
	defer f.changed.Notify()
	unlock, busy := f.tryLock(volume)
	for ; unlock == nil; unlock, busy = f.tryLock(volume) {
		if err := f.l.Wait(ctx, busy, leader.Forever); err != nil {
			return nil, err
		}
	}
	defer unlock()
	evaluate := func(sealed uint64) (wire.Message, error) {
		return f.l.Evaluate(ctx, by, o, func(env *meta.Env) { env.Sealed = sealed })
	}

	// Validate the request. Without a sealed snapshot, a valid one fails with NeedSnapshot.
	reply, err := evaluate(0)
	var need *snapshot.NeedSnapshot
	if !errors.As(err, &need) {
		return reply, err // a refusal, or the result of an earlier try (I-3)
	}
	err = f.l.ChangeCached(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		return "create /" + wire.SnapshotsDir, snapshot.Prepare(tx, env.Timestamp(), need)
	})
	for more := true; more && err == nil; {
		err = f.l.ChangeCached(ctx, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
			more, err = bucket.CopyForSnapshot(tx, volume)
			return "buckets copied for a snapshot", err
		})
	}
	if err != nil {
		return nil, err
	}
	// Fix the point in time, make its data durable, and only then publish the snapshot.
	id, pending, err := f.beginSnapshot(ctx, need)
	if err != nil {
		return nil, err
	}
	if err := pending.Finish(ctx, volume, id); err != nil {
		return nil, err
	}
	if need.Rollback != 0 { // clients wait already, so no lock can be added after the check
		if err := f.l.Read(func(tx meta.Tx) error { return snapshot.CheckRollback(tx, volume) }); err != nil {
			return nil, err
		}
	}
	return evaluate(id)
}

// beginSnapshot commits a pending snapshot at a moment at which no client buffers a change of the volume.
func (f *manager) beginSnapshot(ctx context.Context, need *snapshot.NeedSnapshot) (uint64, *seal.Seal, error) {
	writers := lease.Selection{Volume: need.Volume, Keep: wire.LeaseShared}
	for limit := pauseMin; ; limit = min(2*limit, pauseMax) {
		// A client that has died, or a truncation that waits for a disk, must not stop all other writers.
		inos, complete, err := f.appliedLeases(writers)
		if err != nil {
			return 0, nil, err
		}
		if len(inos) > pauseLeases || !complete || limit > pauseMin {
			if err := f.recallOnce(ctx, inos, writers.Keep); err != nil {
				return 0, nil, err
			}
		}
		if err := f.awaitOlderTruncations(ctx, need.Volume); err != nil {
			return 0, nil, err
		}
		id, pending, err := f.pauseForSnapshot(ctx, need, writers, limit)
		if id != 0 || err != nil {
			return id, pending, err
		}
	}
}

// awaitOlderTruncations waits for the truncations that are now in progress in a volume.
func (f *manager) awaitOlderTruncations(ctx context.Context, volume ashlar.VolumeID) error {
	list := func(tx meta.Tx) ([]snapshot.Truncation, error) { return snapshot.Truncations(tx, volume) }
	older, err := leader.Query(f.l, list)
	for err == nil && len(older) > 0 {
		if err := f.l.Wait(ctx, nil, truncationPoll); err != nil {
			return err
		}
		var now []snapshot.Truncation
		now, err = leader.Query(f.l, list)
		older = slices.DeleteFunc(older, func(t snapshot.Truncation) bool { return !slices.Contains(now, t) })
	}
	return err
}

// pauseForSnapshot makes writers wait for about limit at most. It returns the ID 0 if that was not enough.
func (f *manager) pauseForSnapshot(ctx context.Context, need *snapshot.NeedSnapshot, writers lease.Selection, limit time.Duration) (uint64, *seal.Seal, error) {
	pause := f.leasing.Pause(need.Volume)
	defer pause.End()
	paused, cancel := f.term.WithTimeout(ctx, limit)
	defer cancel()
	for {
		// Writers flush when they return their leases. A flush may truncate, so truncations stop afterwards.
		err := f.recallAll(paused, writers)
		if err == nil {
			pause.StopTruncations()
			err = f.awaitOlderTruncations(paused, need.Volume)
		}
		if paused.Err() != nil && ctx.Err() == nil && f.term.Context.Err() == nil {
			return 0, nil, nil
		} else if err != nil {
			return 0, nil, err
		}
		pools, err := leader.Query(f.l, func(tx meta.Tx) ([]uint32, error) { return namespace.PoolsOf(tx, need.Volume) })
		if err != nil {
			return 0, nil, err
		}
		pending, err := seal.Begin(f.l, pools...)
		if err != nil {
			return 0, nil, err
		}
		if id, err := f.commitSnapshot(need, writers, pools); id != 0 || err != nil {
			return id, pending, err
		}
	}
}

// commitSnapshot commits a pending snapshot. It returns 0 if a lease or a truncation was granted after the
// committed state was looked at, or if the volume no longer has the sealed pools. It waits for the result even if
// the client does not, so that the volume stays locked until then.
func (f *manager) commitSnapshot(need *snapshot.NeedSnapshot, writers lease.Selection, sealed []uint32) (uint64, error) {
	var id uint64
	err := f.l.Change(f.term.Context, func(tx meta.Tx, env *meta.Env) (string, error) {
		inos, complete := f.selectLeases(tx, writers)
		truncations, err := snapshot.Truncations(tx, need.Volume)
		if err != nil || !complete || len(inos)+len(truncations) > 0 {
			return "", err
		}
		if pools, err := namespace.PoolsOf(tx, need.Volume); err != nil || !slices.Equal(pools, sealed) {
			return "", err
		}
		s, err := snapshot.Begin(tx, env.Timestamp(), need)
		if err != nil {
			return "", err
		}
		id = s.ID
		return fmt.Sprintf("snapshot %d of volume %d begins", id, need.Volume), nil
	})
	if err != nil {
		return 0, err
	}
	return id, nil
}
