package job

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// The values of [Edit.Action].
const (
	Protect   = "protect"
	Unprotect = "unprotect"
	Delete    = "delete"
)

// Edit is a user's request to protect or delete one backup. A node of the job carries it out, because
// only these nodes may reach the store, and because it must not overlap a backup or the pruning.
type Edit struct {
	// Number counts the edits of the job.
	Number int    `json:"number"`
	Action string `json:"action"`
	Backup string `json:"backup"`
	// Dependents is as in [repository.DeleteOptions].
	Dependents bool `json:"dependents,omitempty"`
}

// EditOutcome is an edit that a node has tried. An edit that the store has refused is not retried.
type EditOutcome struct {
	Edit
	Error string `json:"error,omitempty"`
	// NotFound is set if the store has no such backup.
	NotFound bool `json:"not_found,omitempty"`
}

var backupIDPattern = regexp.MustCompile(`^[0-9]{8}T[0-9]{6}Z-[0-9a-f]{12}$`)

// editPending reports whether a node must carry out the job's edit. If the state was lost, the edit is repeated.
func (j *Job) editPending(s *State) bool { return j.edit.Number > s.Edited.Number }

// RequestEdit asks the nodes of a job for an edit. A job has at most one pending edit.
func RequestEdit(ctx context.Context, a *admin.Conn, name string, e Edit) (*Job, error) {
	if e.Backup = strings.TrimSpace(e.Backup); !backupIDPattern.MatchString(e.Backup) {
		return nil, cmderr.Usagef("invalid backup ID %q: copy a whole ID from `ashlar backup status %s`", e.Backup, name)
	}
	return change(ctx, a, name, func(j *Job) error {
		s, err := readState(ctx, a, j)
		if err != nil {
			return err
		}
		if e.Number = j.edit.Number; j.editPending(&s) && e != j.edit {
			return cmderr.Hintf(ashlar.E(e.Action+" backup", ashlar.Busy, e.Backup, fmt.Errorf("the request to %s backup %s is still waiting for a node", j.edit.Action, j.edit.Backup)),
				"check the job with `ashlar backup status %s`, and try again", name)
		}
		j.edit = e
		j.edit.Number++
		return j.checkNotRemoving()
	})
}

// AwaitEdit waits for the outcome of the edit of j, which is the result of [RequestEdit].
func AwaitEdit(ctx context.Context, docs ashlar.DocumentReader, j *Job, observe func(*State)) error {
	s, err := await(ctx, docs, j, backupTask, observe, func(s *State) bool { return !j.editPending(s) })
	switch outcome := s.Edited; {
	case j.editPending(&s):
		return cmderr.Hintf(err, "the request stays pending; see `ashlar backup status %s`", j.Name)
	case outcome.Number != j.edit.Number:
		return fmt.Errorf("cannot tell whether the request to %s backup %s succeeded, because another request has followed it; see `ashlar backup status %s`", j.edit.Action, j.edit.Backup, j.Name)
	case outcome.NotFound:
		return cmderr.Hintf(ashlar.E(outcome.Action+" backup", ashlar.NotExist, outcome.Backup, nil), "run `ashlar backup list %s` to see the backups", j.Name)
	case outcome.Error != "":
		return errors.New(ashlar.Printable(outcome.Error))
	}
	return nil
}

// applyEdit carries out the job's edit, and records the outcome. No verification starts while an edit is pending.
func (r *run) applyEdit(ctx context.Context) error {
	l, err := r.Client.Lock(ctx, verifyTask.lock+r.job.Name, client.EX)
	if err != nil {
		return err
	}
	defer unlock(ctx, l)
	s, err := readState(ctx, r.docs, r.job)
	if err != nil {
		return err
	}
	outcome := EditOutcome{Edit: r.job.edit}
	switch outcome.Action {
	case Protect:
		err = r.repo.Protect(ctx, outcome.Backup)
	case Unprotect:
		err = r.repo.Unprotect(ctx, outcome.Backup)
	case Delete:
		err = r.deleteBackup(ctx, &s, outcome.Edit)
	default:
		err = fmt.Errorf("unknown action %q", outcome.Action)
	}
	if err != nil {
		outcome.Error, outcome.NotFound = errorText(err), errors.Is(err, ashlar.NotExist)
	}
	// If this fails, the store is unavailable, and the edit stays pending.
	if err := r.recordHistory(ctx); err != nil {
		return err
	}
	return r.update(ctx, func(s *State) { s.Edited = outcome })
}

// deleteBackup deletes one backup. For a site job, it then prunes the members, which hold the data.
// The caller must hold the verification lock.
func (r *run) deleteBackup(ctx context.Context, s *State, e Edit) error {
	if r.job.Site {
		backups, err := r.repo.List(ctx)
		if err != nil {
			return err
		}
		if err := r.adoptMembers(ctx, backups); err != nil {
			return err
		}
	}
	err := r.repo.Of(s.SourceID).Delete(ctx, e.Backup, repository.DeleteOptions{Deletions: r.deletions(ctx, s), Dependents: e.Dependents})
	if err != nil || !r.job.Site {
		return err
	}
	if err := r.pruneMembers(ctx); err != nil { // not wrapped: ashlar.NotExist would mean that the site backup was not found
		return fmt.Errorf("backup %s is deleted, but the deletion of its volume and image data failed, and the next backup retries it: %s", e.Backup, errorText(err))
	}
	return nil
}
