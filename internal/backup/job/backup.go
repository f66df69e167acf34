package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
)

// warningsMax is how many warnings of a backup the state keeps.
const warningsMax = 8

const archiveWarning = "older backups are in an archive storage class, so the job cannot verify or expire them; `ashlar backup list` names them"

// maintain does the work that is due under the job's backup lock.
func (r *run) maintain(ctx context.Context, s State) error {
	if err := r.checkOutside(ctx, s.StoreCheck); err != nil {
		return err
	}
	if r.job.editPending(&s) && r.job.Requests.Prepare == s.Done.Prepare { // an edit needs a prepared store
		if err := r.applyEdit(ctx); err != nil {
			return err
		}
	}
	switch failed := s.Backup.Error != ""; {
	case r.job.backupDue(&s, r.Now()), failed && (s.Cleanup == "" || r.job.Site):
		s, err := readState(ctx, r.docs, r.job) // an edit changes it
		if err == nil && r.job.Requests.Prepare != s.Done.Prepare {
			err = r.prepareStore(ctx)
		}
		switch {
		case err != nil:
			return err
		case r.job.Site:
			return r.backupSite(ctx, s)
		}
		return r.backup(ctx, s)
	case failed:
		return r.retryCleanup(ctx, &s)
	}
	return nil
}

// prepareStore accepts the location that a user has chosen as the store.
func (r *run) prepareStore(ctx context.Context) error {
	if r.job.member == "" { // a new member must not turn an empty mount point into a store
		if err := store.Prepare(ctx, r.store); err != nil {
			return err
		}
	}
	// "backup add" waits only for this update, and prints the warning. The backup reports the failures.
	source, _ := r.source().identity(ctx)
	backups, _ := r.repo.List(ctx)
	return r.update(ctx, func(s *State) { s.Done.Prepare, s.Foreign = r.job.Requests.Prepare, s.foreign(backups, source) })
}

func (r *run) source() source {
	if r.site != nil {
		return r.site
	}
	return sourceOf(r.Client, &r.job.Settings)
}

// backup completes one backup. Every step can be repeated after a crash. s is the state before [run.prepareStore].
func (r *run) backup(ctx context.Context, s State) error {
	repo, newStore := r.repo, r.job.Requests.Prepare != s.Done.Prepare
	src := r.source()
	source, errSource := src.identity(ctx)
	// This backup replaces the history, so no later verification could notice a deleted backup.
	if !newStore && s.Pending == nil {
		var err error
		if repo, err = r.job.Repository(ctx, r.docs, r.view, r.Now()); err != nil {
			return err
		}
	}
	// The store comes first, so that no snapshot is taken while it is unreachable.
	backups, lost, err := repo.ListAndCheck(ctx, source)
	if err = cmp.Or(err, errSource, r.job.checkMember(source), r.job.checkImage(&s, source)); err != nil {
		return err
	}
	if lost, err = r.withoutPruned(ctx, lost, repo.Expected()); err != nil {
		return err
	}
	lost, archived := withoutArchived(lost)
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
		s.Pending, s.Foreign, s.Cleanup = pending, foreign, ""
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
	if len(lost) > 0 { // the store may refuse all reads
		if err := r.job.openRepository(r.store).CheckReadable(ctx, done.ID); err != nil {
			return err
		}
	}
	warnings = slices.DeleteFunc(slices.Clone(warnings), func(w string) bool { return w == archiveWarning })
	if archived {
		warnings = append(warnings, archiveWarning)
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
	err = r.cleanUp(ctx, done.ID, snapshots, pending.Snapshot)
	// A failed cleanup does not leave the backup pending, because it must not block newer backups.
	r.finish = func(s *State) {
		s.Pending, s.Done.Backup, s.Done.Full = nil, pending.Requests.Backup, pending.Requests.Full
		if err != nil {
			s.Cleanup = pending.Snapshot
		}
	}
	return err
}

// checkMember refuses another volume or image that has just taken the name of a member.
func (j *Job) checkMember(source string) error {
	if j.member == "" || j.member == repository.MemberKey(source) {
		return nil
	}
	return fmt.Errorf("%s was replaced during the backup", j.Source())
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
	if len(backups) > 0 {
		chain := backups[len(backups)-1].Chain
		p.Full = p.Full || !slices.ContainsFunc(backups, func(b repository.Backup) bool {
			// Half an interval of tolerance keeps the full backups at the same scheduled time.
			age := now.Sub(b.Snapshot.Created)
			return b.ID == chain && age >= -state.ScheduleClockSkew && age < time.Duration(r.job.chainAge()-r.job.Every/2)*time.Second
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
	if b, warnings, err = r.writeStream(ctx, src, from, p.Snapshot, retry); !errors.Is(err, repository.ErrFragmented) {
		return b, warnings, err
	}
	p.Full = true
	if err := r.update(ctx, func(s *State) { s.Pending = p }); err != nil {
		return b, nil, err
	}
	return r.writeStream(ctx, src, "", p.Snapshot, nil)
}

// writeStream stores the changes between two snapshots, or the whole snapshot if from is empty.
func (r *run) writeStream(ctx context.Context, src source, from, to string, retry []stream.Range) (b repository.Backup, warnings []string, err error) {
	changes, err := src.open(ctx, from, to)
	if err != nil {
		return b, nil, err
	}
	defer func() { _ = changes.Close(ctx) }() // otherwise the end of the session closes it
	changes.ForBackup(retry)
	o := repository.WriteOptions{
		Recipients: r.job.PublicKeys, Now: r.Now, Progress: r.setProgress, LimitDownload: true,
		Starting: func(id string) error { return r.update(ctx, func(s *State) { s.addIncomplete(id) }) },
	}
	if r.site != nil {
		o.Site, o.Members, o.Progress = true, r.site.members, nil
	}
	b, err = r.repo.Write(ctx, changes, o)
	if w, ok := changes.(interface{ Warnings() []string }); ok {
		warnings = w.Warnings()
	}
	if len(b.Unreadable) > 0 {
		warnings = slices.Concat([]string{changes.DescribeUnreadable(ctx, b.Unreadable)}, warnings)
	}
	return b, warnings, err
}
