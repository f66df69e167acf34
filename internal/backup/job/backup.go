package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// historyMax is how many backups the cluster lists. The store may have more.
	historyMax = 200
	// warningsMax is how many warnings of a backup the state keeps.
	warningsMax = 8
)

// backup completes one backup. Every step can be repeated after a crash.
func (r *run) backup(ctx context.Context, s State) error {
	repo, newStore := r.repo, r.job.Requests.Prepare != s.Done.Prepare
	src := sourceOf(r.Client, &r.job.Settings)
	source, errSource := src.identity(ctx)
	if newStore {
		if err := store.Prepare(ctx, r.store); err != nil {
			return err
		}
		if err := r.checkStoreIsOutside(ctx); err != nil {
			return err
		}
		// "backup add" waits only for this update, and prints the warning. The next listing reports a failure.
		backups, _ := repo.List(ctx)
		if err := r.update(ctx, func(s *State) { s.Done.Prepare, s.Foreign = r.job.Requests.Prepare, s.foreign(backups, source) }); err != nil {
			return err
		}
	}
	// This backup replaces the history, so no later verification could notice a deleted backup.
	if !newStore && s.Pending == nil {
		var err error
		if repo, err = r.job.Repository(ctx, r.docs, r.view, r.Now()); err != nil {
			return err
		}
	}
	// The store comes first, so that no snapshot is taken while it is unreachable.
	backups, lost, err := repo.ListAndCheck(ctx, source)
	if err = cmp.Or(err, errSource, r.job.checkImage(&s, source)); err != nil {
		return err
	}
	foreign := s.foreign(backups, source)
	backups = slices.DeleteFunc(backups, func(b repository.Backup) bool { return b.Source != source })
	snapshots, err := src.snapshots(ctx)
	if err != nil {
		return err
	}
	valid, err := unchanged(ctx, src, snapshots)
	if err != nil {
		return err
	}
	noteLost := func(s *State) { s.setDamage(summarize(slices.Concat(s.Damage, lost))) }
	warning := s.damageWarning(lost)
	noteLost(&s)
	pending := r.choosePending(&s, valid, backups)
	pending.Full = pending.Full || len(valid) < len(snapshots)
	pending.Warning = warning
	if err := r.update(ctx, func(s *State) {
		noteLost(s)
		s.Pending, s.Foreign = pending, foreign
		for _, b := range backups { // a node may have failed before it could record the completion
			s.removeIncomplete(b.ID)
		}
	}); err != nil {
		return err
	}
	// That write succeeded under the lock, so the list has no snapshot of a later run.

	var done repository.Backup
	warnings := s.Warnings
	if i := slices.IndexFunc(backups, func(b repository.Backup) bool { return b.Snapshot.Name == pending.Snapshot }); i >= 0 {
		done = backups[i]
	} else if done, warnings, err = r.write(ctx, src, source, snapshots, pending); err != nil {
		return err
	}
	if warning != "" && !slices.Contains(warnings, warning) {
		warnings = slices.Concat([]string{warning}, warnings)
	}
	if err := r.update(ctx, func(s *State) {
		s.Last, s.SourceID, s.Warnings = entryOf(done), done.Source, warnings[:min(len(warnings), warningsMax)]
		s.removeIncomplete(done.ID)
		s.NeedsFull = s.NeedsFull && (done.Parent != "" || s.isDamaged(done.ID))
	}); err != nil {
		return err
	}
	cleanup := errors.Join(deleteExcept(ctx, src, snapshots, pending.Snapshot), r.pruneUnlessVerifying(ctx), r.recordHistory(ctx))
	// A failed cleanup does not leave the backup pending, because it must not block newer backups.
	r.finish = func(s *State) {
		s.Pending, s.Done.Backup, s.Done.Full = nil, pending.Requests.Backup, pending.Requests.Full
	}
	if cleanup != nil {
		return fmt.Errorf("backup %s is complete, but old backups or snapshots could not be deleted: %w", done.ID, cleanup)
	}
	return nil
}

// checkImage refuses another image that has taken the name of the job's image, unless a user has asked for a
// full backup. The commands that name a volume ask for that consent themselves.
func (j *Job) checkImage(s *State, uuid string) error {
	if j.Image == "" || cmp.Or(s.SourceID, j.ImageUUID, uuid) == uuid || j.Requests.Full != s.Done.Full {
		return nil
	}
	return fmt.Errorf("the job's image was renamed or deleted, and %s is now another image; to back up the new image, run `ashlar backup run %s --full`", j.Image, j.Name)
}

// choosePending returns the unfinished backup, or else a new one. A request for a full backup abandons the
// unfinished one, whose snapshot may be unreadable.
func (r *run) choosePending(s *State, snapshots []stream.Snapshot, backups []repository.Backup) *Pending {
	if p := s.Pending; p != nil && p.Requests.Full == r.job.Requests.Full && hasSnapshot(snapshots, p.Snapshot) {
		return p
	}
	now := r.Now()
	p := &Pending{Snapshot: snapshotName(r.job.Name, now), Requests: r.job.Requests, Full: s.NeedsFull || r.job.Requests.Full != s.Done.Full}
	if r.job.FullEvery > 0 && len(backups) > 0 {
		chain := backups[len(backups)-1].Chain
		p.Full = p.Full || !slices.ContainsFunc(backups, func(b repository.Backup) bool {
			// Half an interval of tolerance keeps the full backups at the same scheduled time.
			age := now.Sub(b.Snapshot.Created)
			return b.ID == chain && age >= -state.ScheduleClockSkew && age < time.Duration(r.job.FullEvery-r.job.Every/2)*time.Second
		})
	}
	return p
}

func hasSnapshot(snapshots []stream.Snapshot, name string) bool {
	return slices.ContainsFunc(snapshots, func(s stream.Snapshot) bool { return s.Name == name })
}

// write takes the pending snapshot unless it exists, and stores it.
func (r *run) write(ctx context.Context, src source, identity string, snapshots []stream.Snapshot, p *Pending) (b repository.Backup, warnings []string, err error) {
	var from string
	var retry []stream.Range
	if !p.Full {
		base, err := r.repo.Of(identity).Base(ctx, r.job.PublicKeys)
		if err != nil {
			return b, nil, err
		}
		if base != nil && slices.ContainsFunc(snapshots, func(s stream.Snapshot) bool { return s.ID == base.Snapshot.ID && s.Name == base.Snapshot.Name }) {
			from, retry = base.Snapshot.Name, base.Unreadable
		}
	}
	if !hasSnapshot(snapshots, p.Snapshot) {
		// Abandoned snapshots must not pile up while backups fail. A failure here is reported after the backup.
		_ = deleteExcept(ctx, src, snapshots, from)
		if err := src.createSnapshot(ctx, p.Snapshot); err != nil {
			return b, nil, err
		}
	}
	changes, err := src.open(ctx, from, p.Snapshot)
	if err != nil {
		return b, nil, err
	}
	defer func() { _ = changes.Close(ctx) }() // otherwise the end of the session closes it
	active, err := state.ActiveCapability(ctx, plumbing.Wire(r.Client.Admin()).Call)
	if err != nil {
		return b, nil, err
	}
	format2 := active >= wire.CapabilityBackupFormat2
	if format2 {
		changes.ForBackup(retry)
	}
	b, err = r.repo.Write(ctx, changes, repository.WriteOptions{
		Recipients: r.job.PublicKeys, Now: r.Now, Progress: r.setProgress, IndexCopies: format2,
		Starting: func(id string) error { return r.update(ctx, func(s *State) { s.addIncomplete(id) }) },
	})
	if w, ok := changes.(interface{ Warnings() []string }); ok {
		warnings = w.Warnings()
	}
	if len(b.Unreadable) > 0 {
		warnings = slices.Concat([]string{changes.DescribeUnreadable(ctx, b.Unreadable)}, warnings)
	}
	return b, warnings, err
}

// pruneUnlessVerifying leaves the pruning to a running verification, which would report the deleted objects as missing.
func (r *run) pruneUnlessVerifying(ctx context.Context) error {
	l, err := r.Client.TryLock(ctx, verifyTask.lock+r.job.Name, client.EX)
	if l == nil {
		return err
	}
	defer unlock(ctx, l)
	return r.prune(ctx)
}

func (r *run) prune(ctx context.Context) error {
	backups, err := r.repo.List(ctx)
	if err != nil {
		return err
	}
	s, err := readState(ctx, r.docs, r.job)
	source := s.lastSource(backups)
	if err == nil && source == "" {
		source, err = sourceOf(r.Client, &r.job.Settings).identity(ctx)
	}
	if err != nil {
		return err
	}
	expired := r.job.expired(backups, source, r.Now())
	_, err = r.repo.Prune(ctx, repository.PruneOptions{
		Keep:       func(b repository.Backup) bool { return !expired[b.ID] },
		Incomplete: s.Incomplete,
		Deleting:   func(id string) error { return r.beginDeletion(ctx, id) },
		Deleted:    func(id string) error { return r.update(ctx, func(s *State) { s.removeIncomplete(id) }) },
	})
	return err
}

// beginDeletion records that a backup is about to be deleted. It fails if the retention has changed since the task began.
func (r *run) beginDeletion(ctx context.Context, id string) error {
	now, err := Read(ctx, r.docs, r.job.Name)
	if err != nil {
		return err
	}
	if now.Keep != r.job.Keep || now.Every != r.job.Every {
		return ashlar.E("delete backup", ashlar.Conflict, id, errors.New("the retention of the job has changed"))
	}
	return r.update(ctx, func(s *State) { s.addIncomplete(id) })
}

// expired returns the IDs of the backups whose retention has ended. backups are sorted, oldest first.
//
// The newest Keep/Every backups never expire, so neither an outage nor a wrong clock deletes the history.
// Nor do the backups of another source, such as a deleted volume with the same name, or a volume of another cluster.
// A backup that is dated in the future is as old as the next newer backup.
func (s *Settings) expired(backups []repository.Backup, source string, now time.Time) map[string]bool {
	ids, newer, taken := map[string]bool{}, int64(0), now
	for _, b := range slices.Backward(backups) {
		if b.Source != source {
			continue
		}
		if !b.Snapshot.Created.After(now) {
			taken = b.Snapshot.Created
		}
		ids[b.ID] = newer >= s.Keep/s.Every && now.Unix()-taken.Unix() >= s.Keep
		newer++
	}
	return ids
}

// recordHistory copies the list of backups to the cluster, for machines that cannot reach the store.
func (r *run) recordHistory(ctx context.Context) error {
	backups, err := r.repo.List(ctx)
	if err != nil {
		return err
	}
	entries, stored := []Entry{}, uint64(0)
	for i, b := range backups {
		if stored += b.Stored; i >= len(backups)-historyMax {
			entries = append(entries, entryOf(b))
		}
	}
	if err := r.replace(ctx, historyDocuments, func(ashlar.Document) any { return entries }); err != nil {
		return err
	}
	return r.update(ctx, func(s *State) { s.Kept, s.Stored = len(backups), stored })
}
