package master

import (
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
)

// snapshotBatch is the number of saved values that one batch of a deletion or a rollback handles. Other
// operations wait meanwhile.
const snapshotBatch = 256

// snapshotWorkers runs at most one goroutine of a kind for each volume, so that a client that does not
// return a lease delays only its own volume.
type snapshotWorkers struct{ running sync.Map }

func (w *snapshotWorkers) start(l *lead, volume ashlar.VolumeID, failure string, work func() error) {
	if _, running := w.running.LoadOrStore(volume, true); running {
		return
	}
	l.spawn(func() {
		defer w.running.Delete(volume)
		l.logged(failure, work())
	})
}

// driveSnapshots is the goroutine that starts the background work on volume snapshots.
func (l *lead) driveSnapshots() {
	ticker := l.m.clk.NewTicker(l.m.cfg.Tick)
	defer ticker.Stop()
	var deletions, rollbacks snapshotWorkers
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.snapshots.kick:
		case <-ticker.C():
		}
		if !l.m.initialised.Load() || !l.m.node.Load().LeaseValid() {
			continue
		}
		if used, err := exists(l, key.Snapshotting()); err != nil || !used {
			l.logged("cannot check for snapshots", err)
			continue
		}
		work, err := query(l, namespace.SnapshotWork)
		l.logged("cannot list the snapshots to delete", err)
		for _, s := range work {
			if s.Phase == namespace.SnapshotDeleting {
				deletions.start(l, s.Volume, "cannot free the space of a deleted snapshot", func() error { return l.finishDeletions(s.Volume) })
			} else {
				l.logged("cannot delete an unfinished or temporary snapshot", l.abandonIfUnused(s))
			}
		}
		volumes, err := query(l, func(tx meta.Tx) ([]ashlar.VolumeID, error) { return namespace.Rollbacks(tx), nil })
		l.logged("cannot list the unfinished rollbacks", err)
		for _, volume := range volumes {
			rollbacks.start(l, volume, "cannot continue a rollback", func() error { return l.rollBack(volume) })
		}
		l.littleByLittle("cannot delete the extended attributes of deleted files", key.KindLeftXattrs, func(tx meta.Tx) (bool, error) {
			defer l.snapshots.wake()
			return namespace.DeleteLeftXattrs(tx)
		})
	}
}

// probeSnapshotSupport finds out early whether all masters support snapshots, while all of them are up.
func (l *lead) probeSnapshotSupport() {
	for l.await(l.ctx, nil, masterProbeEvery) == nil {
		if l.m.initialised.Load() && l.checkSnapshotSupport() == nil {
			return
		}
	}
}

// abandonIfUnused deletes a pending snapshot whose request has ended, or a temporary snapshot whose session has ended.
func (l *lead) abandonIfUnused(s *namespace.Snapshot) error {
	if s.Phase == namespace.SnapshotPending {
		unlock, _ := l.snapshots.tryLock(s.Volume)
		if unlock == nil {
			return nil
		}
		defer unlock()
	}
	return l.changeCached(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if s.Phase != namespace.SnapshotPending {
			if owner, err := session.Get(tx, s.Session); err != nil || owner != nil && owner.State == session.Open {
				return "", err
			}
		}
		return fmt.Sprintf("snapshot %d abandoned", s.ID), namespace.AbandonSnapshot(tx, env.Timestamp(), s.Volume, s.ID, s.Phase)
	})
}

// inOneEntry commits a batch of up to limit steps. Files with large layouts may need a lower limit.
func (l *lead) inOneEntry(batch func(tx meta.Tx, env *meta.Env, limit int) (note string, err error)) error {
	for limit := snapshotBatch; ; limit /= 2 {
		err := l.changeCached(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) { return batch(tx, env, limit) })
		if limit == 1 || !errors.Is(err, ashlar.TooBig) {
			return err
		}
	}
}

// finishDeletions frees the saved values of a volume's deleted snapshots, oldest first.
func (l *lead) finishDeletions(volume ashlar.VolumeID) error {
	all, err := query(l, func(tx meta.Tx) ([]*namespace.Snapshot, error) { return namespace.Snapshots(tx, volume) })
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Phase != namespace.SnapshotDeleting {
			continue
		}
		// A client with a lease would read the deleted data as zeros.
		if err := l.recallAll(l.ctx, lease.Selection{Volume: volume, Slot: s.Slot()}); err != nil {
			return err
		}
		for d := (&namespace.SnapshotDeletion{Volume: volume, ID: s.ID}); d != nil; {
			var next *namespace.SnapshotDeletion
			err := l.inOneEntry(func(tx meta.Tx, _ *meta.Env, limit int) (_ string, err error) {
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
func (l *lead) rollBack(volume ashlar.VolumeID) error {
	if err := l.recallAll(l.ctx, lease.Selection{Volume: volume}); err != nil {
		return err
	}
	for {
		var step namespace.RollbackStep
		err := l.inOneEntry(func(tx meta.Tx, env *meta.Env, limit int) (_ string, err error) {
			step, err = namespace.ContinueRollback(tx, &namespace.Env{Now: env.Timestamp(), Opens: env.Opens}, volume, limit)
			return fmt.Sprintf("volume %d is being rolled back", volume), err
		})
		if err != nil || step == namespace.RollbackEnded {
			return err
		}
		if step == namespace.RollbackWaiting {
			l.driveCuts()
			if err := l.await(l.ctx, nil, driveWait); err != nil {
				return err
			}
		}
	}
}
