package repository

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// protectionFile is the name of an empty object in the directory of a backup. It protects the backup
// from deletion. It is in the store, so that it outlasts the job and the cluster.
const protectionFile = "protected"

func (r *Repository) protection(id string) string { return r.job + "/" + id + "/" + protectionFile }

func (r *Repository) errNoBackup(op, id string) error {
	return ashlar.E(op, ashlar.NotExist, id, fmt.Errorf("job %s has no such backup in %s", r.job, r.store))
}

// Protect keeps a backup and those that it depends on until [Repository.Unprotect]. It must not run
// at the same time as a deletion.
func (r *Repository) Protect(ctx context.Context, id string) error {
	c, err := r.load(ctx)
	if err != nil {
		return err
	}
	if c.manifests[id] == nil {
		return r.errNoBackup("protect backup", id)
	}
	return r.store.Create(ctx, r.protection(id), nil)
}

// Unprotect lets a backup expire again.
func (r *Repository) Unprotect(ctx context.Context, id string) error {
	c, err := r.load(ctx)
	switch {
	case err != nil:
		return err
	case c.protected[id]:
		return r.store.Delete(ctx, r.protection(id))
	case c.manifests[id] == nil:
		return r.errNoBackup("unprotect backup", id)
	}
	return nil
}

// DeleteOptions holds the options of [Repository.Delete].
type DeleteOptions struct {
	Deletions
	// Dependents also deletes the backups that depend on the backup.
	Dependents bool
}

// Delete deletes one backup, which may be damaged. It deletes nothing if that would harm a protected
// backup, the newest backup of the repository's source, or a backup that it was not asked to delete.
func (r *Repository) Delete(ctx context.Context, id string, o DeleteOptions) error {
	c, err := r.load(ctx)
	if err != nil {
		return err
	}
	if len(c.objects[id]) == 0 {
		return r.errNoBackup("delete backup", id)
	}
	ids := c.withDependents(id)
	if err := c.checkDeletion(ids, o); err != nil {
		return fmt.Errorf("cannot delete backup %s: %w", id, err)
	}
	for _, id := range slices.Backward(ids) {
		if err := r.delete(ctx, id, o.Deletions); err != nil {
			return err
		}
	}
	return nil
}

// withDependents returns a backup and all later backups of its chain, oldest first.
func (c *catalog) withDependents(id string) []string {
	ids, chains := []string{id}, map[string]bool{id: true}
	for _, m := range c.ordered {
		if b := m.Backup; b.ID == id {
			chains[b.Chain] = true
		} else if chains[b.Chain] || b.Parent == id {
			ids, chains[b.Chain] = append(ids, b.ID), true
		}
	}
	return ids
}

func (c *catalog) checkDeletion(ids []string, o DeleteOptions) error {
	if i := slices.IndexFunc(ids, func(id string) bool { return c.protected[id] }); i == 0 {
		return fmt.Errorf("it is protected; run `ashlar backup unprotect %s %s` first", c.repo.job, ids[0])
	} else if i > 0 {
		return fmt.Errorf("the protected backup %s depends on it", ids[i])
	}
	if newest := c.newest(); newest != nil && slices.Contains(ids, newest.Backup.ID) {
		return fmt.Errorf("the newest backup needs it; run `ashlar backup run %s --full` first", c.repo.job)
	}
	if len(ids) > 1 && !o.Dependents {
		return fmt.Errorf("the later backups of its chain depend on it (%d, up to %s); to delete them too, add --dependents", len(ids)-1, ids[len(ids)-1])
	}
	m := c.manifests[ids[0]]
	var suspects []string
	for _, other := range c.unreadable(o.Incomplete) {
		switch stored := len(c.objects[other]) > 0 || c.protected[other]; {
		case !stored || other == ids[0] || timeOfID(other) < timeOfID(ids[0]):
		case m == nil && c.refused[other] != nil && other > ids[0] && !c.hasFullBetween(ids[0], other),
			m != nil && slices.Contains(c.chainsContinuedBy([]string{other}, func(Backup) bool { return true }), m.Backup.Chain):
			suspects = append(suspects, other)
		}
	}
	if len(suspects) > 0 {
		return errors.New("backups without a readable manifest may depend on it; delete these first: " + strings.Join(suspects, ", "))
	}
	return nil
}

// hasFullBetween reports whether a readable full backup was taken between two backups.
func (c *catalog) hasFullBetween(older, newer string) bool {
	return slices.ContainsFunc(c.ordered, func(m *manifest) bool {
		t := timeOfID(m.Backup.ID)
		return m.Backup.Parent == "" && timeOfID(older) < t && t < timeOfID(newer)
	})
}
