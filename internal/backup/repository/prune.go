package repository

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// Prune deletes every chain in which keep accepts no backup, and returns the deleted backups.
// It always keeps the newest chain, and each source's newest chain that lacks no object.
//
// It also deletes incomplete backups that began before a complete one. It does not
// delete a backup whose manifest is damaged, or one that a kept backup depends on.
func (r *Repository) Prune(ctx context.Context, keep func(Backup) bool) (deleted []Backup, err error) {
	c, err := r.load(ctx)
	if err != nil || len(c.ordered) == 0 {
		return nil, err
	}
	newest := c.ordered[len(c.ordered)-1].Backup
	kept := map[string]bool{newest.Chain: true}
	restorable := map[string]bool{} // by source
	for _, m := range slices.Backward(c.ordered) {
		if restorable[m.Backup.Source] {
			continue
		}
		if _, whole := c.extensible(m, m.Backup.Recipients); whole {
			kept[m.Backup.Chain], restorable[m.Backup.Source] = true, true
		}
	}
	for _, m := range c.ordered {
		if keep(m.Backup) {
			kept[m.Backup.Chain] = true
		}
	}
	// Increments go first, so that an interruption leaves only backups that can be restored.
	for _, m := range slices.Backward(c.ordered) {
		if !kept[m.Backup.Chain] {
			if err := r.delete(ctx, m.Backup.ID); err != nil {
				return deleted, err
			}
			deleted = append(deleted, m.Backup)
		}
	}
	needed := map[string]bool{}
	for _, m := range c.ordered {
		needed[m.Backup.ID], needed[m.Backup.Parent] = true, true
	}
	for _, d := range c.damage {
		needed[d.Backup] = true
	}
	for _, id := range slices.Sorted(maps.Keys(c.objects)) {
		if !needed[id] && c.followers[id] != 0 {
			if err := r.delete(ctx, id); err != nil {
				return deleted, err
			}
		}
	}
	return deleted, nil
}

// delete removes the objects of a backup, starting with its manifests. It makes a second
// pass, because a slow writer may add a manifest while the segments are being deleted.
func (r *Repository) delete(ctx context.Context, id string) error {
	for range 2 {
		objects, err := r.store.List(ctx, r.job+"/"+id+"/")
		if err != nil {
			return err
		}
		for _, suffix := range []string{manifestSuffix, receiptSuffix, segmentSuffix} {
			for _, o := range objects {
				if strings.HasSuffix(o.Name, suffix) {
					if err := r.store.Delete(ctx, o.Name); err != nil {
						return err
					}
				}
			}
		}
	}
	return nil
}
