package repository

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// PruneOptions holds the options of [Repository.Prune].
type PruneOptions struct {
	// Keep reports whether a backup is within its retention.
	Keep func(Backup) bool
	// Incomplete has the IDs of the backups that the caller knows to be partly written or partly
	// deleted. The store cannot tell them from complete backups whose manifest is missing.
	Incomplete []string
	// Deleting and Deleted, unless nil, are called before and after the deletion of each backup, so that
	// the caller can maintain Incomplete. An error ends the pruning.
	Deleting, Deleted func(id string) error
}

// Prune deletes every chain in which o.Keep accepts no backup, and returns the deleted backups.
// It always keeps the newest chain, and each source's newest chain that lacks no object.
//
// It also deletes the backups in o.Incomplete that began before a complete one. It deletes no other
// backup whose manifest is missing or damaged.
func (r *Repository) Prune(ctx context.Context, o PruneOptions) (deleted []Backup, err error) {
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
		if o.Keep(m.Backup) {
			kept[m.Backup.Chain] = true
		}
	}
	for _, chain := range c.chainsOfUnreadable(o) {
		kept[chain] = true
	}
	// Increments go first, so that an interruption leaves only backups that can be restored.
	for _, m := range slices.Backward(c.ordered) {
		if !kept[m.Backup.Chain] {
			if err := r.delete(ctx, m.Backup.ID, o); err != nil {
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
	for _, id := range o.Incomplete {
		if !needed[id] && c.followers[id] != 0 {
			if err := r.delete(ctx, id, o); err != nil {
				return deleted, err
			}
		}
	}
	return deleted, nil
}

// chainsOfUnreadable returns the chains that a backup without a readable manifest may still need.
// Such a backup can only continue the chain of its predecessor. Its retention has certainly
// ended when the retention of its successor has.
func (c *catalog) chainsOfUnreadable(o PruneOptions) (chains []string) {
	var times []string // of the unreadable backups
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(c.objects)), maps.Keys(c.followers)) {
		if c.manifests[id] == nil && !slices.Contains(o.Incomplete, id) {
			times = append(times, timeOfID(id))
		}
	}
	slices.Sort(times)
	successors := map[string]*manifest{} // by source
	for _, m := range slices.Backward(c.ordered) {
		next := successors[m.Backup.Source]
		successors[m.Backup.Source] = m
		i, _ := slices.BinarySearch(times, timeOfID(m.Backup.ID))
		if i < len(times) && (next == nil || times[i] <= timeOfID(next.Backup.ID) && o.Keep(next.Backup)) {
			chains = append(chains, m.Backup.Chain)
		}
	}
	return chains
}

// timeOfID returns the time with which the ID of a backup begins. Such times sort as text.
func timeOfID(id string) string { return id[:min(len(id), len(idTime))] }

// notify calls f unless it is nil.
func notify(f func(id string) error, id string) error {
	if f == nil {
		return nil
	}
	return f(id)
}

// delete removes the objects of a backup, starting with its manifests. It makes a second
// pass, because a slow writer may add a manifest while the segments are being deleted.
func (r *Repository) delete(ctx context.Context, id string, options PruneOptions) error {
	if err := notify(options.Deleting, id); err != nil {
		return err
	}
	for range 2 {
		objects, err := r.store.List(ctx, r.job+"/"+id+"/")
		if err != nil {
			return err
		}
		for _, suffix := range []string{manifestSuffix, receiptSuffix, indexSuffix, segmentSuffix} {
			for _, o := range objects {
				if strings.HasSuffix(o.Name, suffix) {
					if err := r.store.Delete(ctx, o.Name); err != nil {
						return err
					}
				}
			}
		}
	}
	return notify(options.Deleted, id)
}
