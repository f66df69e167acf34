package intent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Sync syncs the device. It fails once with [object.ErrUnsyncedLost] if writes of this or an earlier
// owner may be lost. Only an explicit flush by the image's user may call it: other syncs use [Log.Durably].
func (l *Log) Sync(ctx context.Context) error {
	if err := l.sync(ctx, explicit); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.unreported()
	l.lost = nil
	if errors.Is(err, object.ErrUnsyncedLost) { // another I/O error does not report the earlier owner's loss
		l.priorLoss = nil
	}
	return err
}

// unreported returns the error for the next Sync. l.mu must be held.
func (l *Log) unreported() error { return cmp.Or(l.lost, l.priorLoss) }

// Durably calls change, which makes its writes through [Log.Write], and syncs the device. It fails if those
// writes may be lost. It leaves the report of every loss to the next Sync, which may be that of a later owner.
func (l *Log) Durably(ctx context.Context, change func() error) error {
	l.mu.Lock()
	inherited := len(l.inherited) > 0
	l.mu.Unlock()
	if inherited { // an earlier owner's loss must not fail this change
		if err := l.sync(ctx, implicit); err != nil {
			return err
		}
	}
	before := l.failure.Load()
	if err := change(); err != nil {
		return err
	}
	if err := l.sync(ctx, implicit); err != nil {
		return err
	}
	if after := l.failure.Load(); after != before { // a concurrent sync may have found it
		return *after
	}
	return nil
}

// syncKind says whether the image's user has requested a sync.
type syncKind bool

const (
	explicit syncKind = false
	implicit syncKind = true
)

// sync syncs the device, and notes a loss for Sync instead of returning it. An implicit sync also
// notes other I/O errors, because a file reports a failed write only once.
func (l *Log) sync(ctx context.Context, kind syncKind) error {
	startedBefore := l.syncsStarted.Load()
	select {
	case l.syncing <- struct{}{}:
		defer func() { <-l.syncing }()
	case <-ctx.Done():
		return ashlar.E("sync", ashlar.Canceled, "", ctx.Err())
	}
	if l.lastGoodSync > startedBefore { // it covers the caller's writes
		return nil
	}
	number := l.syncsStarted.Add(1)
	l.mu.Lock()
	ended, inherited := l.ended, l.inherited
	l.mu.Unlock()
	for {
		err := l.o.Device.Sync(ctx)
		if err == nil {
			err = l.checkInherited(ctx, inherited)
		}
		lost := errors.Is(err, object.ErrUnsyncedLost)
		if lost || errors.Is(err, ashlar.IO) {
			l.failure.Store(new(err))
		}
		l.mu.Lock()
		switch {
		case errors.Is(err, ErrInherited):
			l.priorLoss = err
		case lost:
			l.lost = err
		case kind == implicit && errors.Is(err, ashlar.IO):
			l.lost = cmp.Or(l.lost, err)
		case err == nil:
			l.synced, l.inherited, l.lastGoodSync = ended, nil, number
		}
		l.mu.Unlock()
		if !lost {
			return err
		}
		inherited = nil // sync again, because the loss in one group may hide a failure in another
	}
}

// checkInherited fails with ErrInherited if a group has lost unsynced writes since the given epoch.
func (l *Log) checkInherited(ctx context.Context, since []wire.GroupEpoch) error {
	for _, g := range since {
		switch loss, err := l.o.LastLoss(ctx, g.Group); {
		case errors.Is(err, object.ErrGroupGone): // reads of its data fail
		case err != nil:
			return err
		case loss > g.Epoch:
			return ashlar.E("sync", ashlar.IO, fmt.Sprintf("pg %d", g.Group), ErrInherited)
		}
	}
	return nil
}

// Close syncs the writes of this owner, and clears the record if nothing was lost. It returns the loss of
// those writes. The next owner reports it again, because a server that closes an image has no client to tell.
func (l *Log) Close(ctx context.Context) error {
	l.mu.Lock()
	unsynced := l.covered != 0 && l.synced != l.begun
	l.mu.Unlock()
	if unsynced {
		if l.deviceEnded() {
			return ashlar.E("close image", ashlar.NoSession, "", errors.New("the session ended before the last writes were synced; open the image again, and sync it"))
		}
		if err := l.sync(ctx, explicit); err != nil {
			return err
		}
	}
	_ = l.clear() // an outdated record is safe
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// maintain keeps the record from describing writes that are long synced, which would cause needless errors.
// It ignores failures: an outdated record is safe, and the next round tries again.
func (l *Log) maintain() {
	var begun uint64
	for clock.Sleep(l.ctx, l.o.Clock, checkEvery) {
		l.mu.Lock()
		idle := l.begun == begun && l.ended == begun
		begun = l.begun
		covered, inherited, unsynced := l.covered != 0, len(l.inherited) > 0, l.synced != begun
		l.mu.Unlock()
		if covered && !idle {
			_ = l.advance()
		} else if needsSync := inherited || covered && unsynced; !needsSync || l.sync(l.ctx, implicit) == nil {
			_ = l.clear()
		}
	}
}

// clear records that all writes are synced, if they are and no loss is unreported.
func (l *Log) clear() error {
	l.storing.Lock()
	defer l.storing.Unlock()
	l.mu.Lock()
	clean := l.unreported() == nil && len(l.inherited) == 0 && (l.covered == 0 || l.synced == l.begun)
	if clean {
		l.covered = 0 // the next write waits for l.storing
	}
	l.mu.Unlock()
	if !clean || len(l.record.Unsynced) == 0 {
		return nil
	}
	return l.store(wire.ImageWriter{ID: l.record.ID})
}

// advance raises the recorded epochs of a busy image. Otherwise a loss that was reported long ago, or that
// affected none of its writes, would fail a flush after an ordinary failover.
func (l *Log) advance() error {
	l.storing.Lock()
	was := l.record.Unsynced
	l.storing.Unlock()
	now, err := l.epochs()
	if err != nil || slices.Equal(now, was) {
		return err
	}
	// Later writes have at least these epochs. Wait for the earlier ones, and sync them.
	l.mu.Lock()
	earlier := l.writes
	l.writes = new(sync.WaitGroup)
	l.mu.Unlock()
	earlier.Wait()
	if err := l.sync(l.ctx, implicit); err != nil {
		return err
	}
	l.storing.Lock()
	defer l.storing.Unlock()
	l.mu.Lock()
	lost := l.unreported() != nil
	l.mu.Unlock()
	if lost || !slices.Equal(l.record.Unsynced, was) {
		return nil
	}
	return l.store(wire.ImageWriter{ID: l.id, Boot: l.origin(), Unsynced: now})
}
