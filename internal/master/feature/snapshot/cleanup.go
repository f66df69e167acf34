package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
)

// snapshotBatch is the number of saved values that one batch of a deletion or a rollback handles. Other
// operations wait meanwhile.
const snapshotBatch = 256

// abandonIfUnused deletes a pending snapshot whose request has ended, or a temporary snapshot whose session has ended.
func (f *manager) abandonIfUnused(ctx context.Context, s *namespace.Snapshot) error {
	if s.Phase == namespace.SnapshotPending {
		unlock, _ := f.tryLock(s.Volume)
		if unlock == nil {
			return nil
		}
		defer unlock()
	}
	return f.l.ChangeCached(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if s.Phase != namespace.SnapshotPending {
			if owner, err := session.Get(tx, s.Session); err != nil || owner != nil && owner.State == session.Open {
				return "", err
			}
		}
		return fmt.Sprintf("snapshot %d abandoned", s.ID), snapshot.Abandon(tx, env.Timestamp(), s.Volume, s.ID, s.Phase)
	})
}

// inOneEntry commits a batch of up to limit steps. Files with large layouts may need a lower limit.
func (f *manager) inOneEntry(ctx context.Context, batch func(tx meta.Tx, env *meta.Env, limit int) (note string, err error)) error {
	for limit := snapshotBatch; ; limit /= 2 {
		err := f.l.ChangeCached(ctx, func(tx meta.Tx, env *meta.Env) (string, error) { return batch(tx, env, limit) })
		if limit == 1 || !errors.Is(err, ashlar.TooBig) {
			return err
		}
	}
}

// finishDeletions frees the saved values of a volume's deleted snapshots, oldest first.
func (f *manager) finishDeletions(ctx context.Context, volume ashlar.VolumeID) error {
	all, err := leader.Query(f.l, func(tx meta.Tx) ([]*namespace.Snapshot, error) { return namespace.Snapshots(tx, volume) })
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Phase != namespace.SnapshotDeleting {
			continue
		}
		// A client with a lease would read the deleted data as zeros.
		if err := f.recallAll(ctx, lease.Selection{Volume: volume, Slot: s.Slot()}); err != nil {
			return err
		}
		for d := (&snapshot.Deletion{Volume: volume, ID: s.ID}); d != nil; {
			var next *snapshot.Deletion
			err := f.inOneEntry(ctx, func(tx meta.Tx, _ *meta.Env, limit int) (_ string, err error) {
				next, err = d.Continue(tx, limit)
				return fmt.Sprintf("snapshot %d is being deleted", s.ID), err
			})
			if err != nil {
				return err
			}
			d = next
		}
	}
	return nil
}

// rollBack completes the rollback of a volume. Clients get no new leases in it meanwhile.
func (f *manager) rollBack(ctx context.Context, volume ashlar.VolumeID) error {
	if err := f.recallAll(ctx, lease.Selection{Volume: volume}); err != nil {
		return err
	}
	for {
		var step snapshot.RollbackStep
		err := f.inOneEntry(ctx, func(tx meta.Tx, env *meta.Env, limit int) (_ string, err error) {
			step, err = meta.ContinueRollback(tx, env, volume, limit)
			return fmt.Sprintf("volume %d is being rolled back", volume), err
		})
		if err != nil || step == snapshot.RollbackEnded {
			return err
		}
		if step == snapshot.RollbackWaiting {
			f.term.Wakeups.LayerChanges.Notify()
			if err := f.l.Wait(ctx, nil, leader.RetryPause); err != nil {
				return err
			}
		}
	}
}

// cleanUp starts the deletion of snapshots that are deleted, unfinished, or temporary and unused.
func (f *manager) cleanUp(ctx context.Context) error {
	if used, err := leader.Exists(f.l, key.Snapshotting()); err != nil || !used {
		return err
	}
	work, err := leader.Query(f.l, snapshot.Work)
	for _, s := range work {
		if s.Phase == namespace.SnapshotDeleting {
			err = cmp.Or(err, f.deletions.Start(f.l, s.Volume, func() error { return f.finishDeletions(ctx, s.Volume) }))
		} else {
			err = cmp.Or(err, f.abandonIfUnused(ctx, s))
		}
	}
	return err
}

// continueRollbacks starts a worker for each unfinished rollback.
func (f *manager) continueRollbacks(ctx context.Context) error {
	volumes, err := leader.Query(f.l, func(tx meta.Tx) ([]ashlar.VolumeID, error) { return namespace.Rollbacks(tx), nil })
	for _, volume := range volumes {
		err = cmp.Or(err, f.rollbacks.Start(f.l, volume, func() error { return f.rollBack(ctx, volume) }))
	}
	return err
}
