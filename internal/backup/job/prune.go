package job

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
)

// historyMax is how many backups the cluster lists. The store may have more.
const historyMax = 200

// cleanUp deletes the expired backups, and all snapshots except the complete backup's snapshot.
func (r *run) cleanUp(ctx context.Context, id string, snapshots []stream.Snapshot, keep string) error {
	if err := errors.Join(deleteExcept(ctx, r.source(), snapshots, keep), r.pruneUnlessVerifying(ctx), r.recordHistory(ctx)); err != nil {
		return fmt.Errorf("backup %s is complete, but old backups or snapshots could not be deleted: %w", id, err)
	}
	return nil
}

// retryCleanup repeats a failed cleanup without taking another backup.
func (r *run) retryCleanup(ctx context.Context, s *State) error {
	snapshots, err := r.source().snapshots(ctx)
	if err == nil {
		err = r.report(ctx) // If this write succeeds under the lock, the list has no snapshot of a later run.
	}
	if err == nil {
		err = r.cleanUp(ctx, s.Last.ID, snapshots, s.Cleanup)
	}
	if err == nil {
		r.finish = func(s *State) { s.Cleanup = "" }
	}
	return err
}

// pruneUnlessVerifying leaves the pruning to a running verification, which would report the deleted objects as missing.
func (r *run) pruneUnlessVerifying(ctx context.Context) error {
	if r.job.member != "" { // see pruneMembers
		return nil
	}
	l, err := r.Client.TryLock(ctx, verifyTask.lock+r.job.Name, client.EX)
	if l == nil {
		return err
	}
	defer unlock(ctx, l)
	return r.prune(ctx)
}

// inventory is the job's backups in the store, and what the retention says about them.
type inventory struct {
	state    State
	backups  []repository.Backup
	expired  map[string]bool
	periodic map[string]string
}

func (r *run) takeInventory(ctx context.Context) (in inventory, err error) {
	if in.backups, err = r.repo.List(ctx); err != nil {
		return in, err
	}
	in.state, err = readState(ctx, r.docs, r.job)
	source := in.state.lastSource(in.backups)
	if err == nil && source == "" && r.job.member == "" {
		source, err = r.source().identity(ctx)
	}
	if err != nil {
		return in, err
	}
	in.expired = r.job.expired(in.backups, source, r.Now())
	in.periodic, err = r.job.periodic(in.backups, source)
	return in, err
}

func (r *run) prune(ctx context.Context) error {
	in, err := r.takeInventory(ctx)
	if err != nil || r.job.editPending(&in.state) { // which may protect an expired backup
		return err
	}
	if r.job.Site {
		if err := r.adoptMembers(ctx, in.backups); err != nil {
			return err
		}
	}
	// A damaged backup must not take the place of an intact one in its period, so both stay.
	intact, err := r.job.periodic(in.state.intact(in.backups), in.state.lastSource(in.backups))
	if err != nil {
		return err
	}
	selected := map[string]bool{}
	for _, b := range in.backups {
		selected[b.ID] = in.periodic[b.ID] != "" || intact[b.ID] != ""
	}
	_, err = r.repo.Prune(ctx, repository.PruneOptions{
		Deletions: r.deletions(ctx, &in.state), Selected: selected,
		Keep: func(b repository.Backup) bool { return !in.expired[b.ID] },
	})
	if err == nil && r.job.Site {
		return r.pruneMembers(ctx)
	}
	return err
}

// intact omits the backups that are known to be damaged, and those that depend on them.
func (s *State) intact(backups []repository.Backup) (intact []repository.Backup) {
	broken := map[string]bool{} // by chain
	for _, b := range backups {
		if broken[b.Chain] = broken[b.Chain] || s.isDamaged(b.ID) || s.isDamaged(b.Parent); !broken[b.Chain] {
			intact = append(intact, b)
		}
	}
	return intact
}

func (r *run) deletions(ctx context.Context, s *State) repository.Deletions {
	return repository.Deletions{
		Incomplete: s.Incomplete,
		Deleting:   func(id string) error { return r.beginDeletion(ctx, id) },
		Deleted: func(id string) error {
			return r.update(ctx, func(s *State) {
				s.removeIncomplete(id)
				s.setDamage(slices.DeleteFunc(s.Damage, func(d repository.Damage) bool { return d.Backup == id }))
			})
		},
	}
}

// beginDeletion records that a backup is about to be deleted, so that its absence is not damage.
// It fails if the retention has changed since the task began, or if a user has asked for an edit.
func (r *run) beginDeletion(ctx context.Context, id string) error {
	now, err := Read(ctx, r.docs, r.job.Name)
	if err != nil {
		return err
	}
	if now.Keep != r.job.Keep || now.Every != r.job.Every || now.TimeZone != r.job.TimeZone || !slices.Equal(now.counts(), r.job.counts()) || now.edit != r.job.edit {
		return ashlar.E("delete backup", ashlar.Conflict, id, errors.New("the retention of the job has changed"))
	}
	if err := r.update(ctx, func(s *State) { s.addIncomplete(id) }); err != nil {
		return err
	}
	return r.replace(ctx, r.job.historyName(), func(d ashlar.Document) any {
		history := []Entry{}
		_ = state.Decode(d, &history) // recordHistory replaces a missing or corrupt record
		return slices.DeleteFunc(history, func(e Entry) bool { return e.ID == id })
	})
}

// withoutPruned omits the damage of the expected backups that a verification has pruned since they were expected.
func (r *run) withoutPruned(ctx context.Context, lost []repository.Damage, expected []string) ([]repository.Damage, error) {
	if len(lost) == 0 {
		return nil, nil
	}
	now, err := r.job.Repository(ctx, r.docs, r.store, r.Now())
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(lost, func(d repository.Damage) bool {
		return slices.Contains(expected, d.Backup) && !slices.Contains(now.Expected(), d.Backup)
	}), nil
}

// recordHistory copies the list of backups to the cluster, for machines that cannot reach the store.
func (r *run) recordHistory(ctx context.Context) error {
	in, err := r.takeInventory(ctx)
	if err != nil {
		return err
	}
	if err := r.replace(ctx, r.job.historyName(), func(ashlar.Document) any { return in.history() }); err != nil {
		return err
	}
	var stored uint64
	for _, b := range in.backups {
		stored += b.Stored
	}
	archived, err := r.repo.Archived(ctx, in.state.Last.ID)
	if err != nil {
		return err
	}
	return r.update(ctx, func(s *State) { s.Kept, s.Stored, s.Archived = len(in.backups), stored, archived })
}

// history returns at most historyMax backups, oldest first. Half of them are reserved for protected and periodic backups.
func (in *inventory) history() []Entry {
	entries, special := []Entry{}, 0
	for _, b := range in.backups {
		e := entryOf(b)
		if e.KeptAs = in.periodic[b.ID]; b.Protected {
			e.KeptAs = KeptProtected
		}
		if e.KeptAs != "" {
			special++
		} else if in.expired[b.ID] {
			e.KeptAs = KeptNeeded
		}
		entries = append(entries, e)
	}
	excess := max(len(entries)-historyMax, 0)
	dropSpecial := min(max(special-historyMax/2, 0), excess)
	dropOthers := excess - dropSpecial
	return slices.DeleteFunc(entries, func(e Entry) bool {
		drop := &dropOthers
		if e.isSelected() {
			drop = &dropSpecial
		}
		*drop--
		return *drop >= 0
	})
}
