package repository

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// Deletions is how a caller keeps track of unfinished writes and deletions.
type Deletions struct {
	// Incomplete has the IDs of the backups that the caller knows to be partly written or partly
	// deleted. The store cannot tell them from complete backups whose manifest is missing.
	Incomplete []string
	// Deleting and Deleted, unless nil, are called before and after the deletion of each backup, so that
	// the caller can maintain Incomplete. An error ends the deletions.
	Deleting, Deleted func(id string) error
}

// PruneOptions holds the options of [Repository.Prune].
type PruneOptions struct {
	Deletions
	// Keep reports whether a backup is within the time for which all backups are kept.
	Keep func(Backup) bool
	// Selected has the IDs of further backups to keep, such as one of each month.
	Selected map[string]bool
}

// Prune deletes the backups that no kept, selected or protected backup depends on, and returns them.
// It always keeps the newest chain, and each source's newest chain with a backup that lacks no object and no data.
//
// It also deletes the backups in o.Incomplete that began before a complete one. It deletes no other
// backup whose manifest is missing or damaged. If the store refuses a deletion, Prune continues with the other chains.
func (r *Repository) Prune(ctx context.Context, o PruneOptions) (deleted []Backup, err error) {
	c, err := r.load(ctx)
	if err != nil || len(c.ordered) == 0 {
		return nil, err
	}
	var refusal error
	needed, refused := c.needed(o), map[string]bool{}
	// Increments go first, so that an interruption leaves only backups that can be restored.
	for _, m := range slices.Backward(c.ordered) {
		if needed[m.Backup.ID] || refused[m.Backup.Chain] {
			continue
		}
		switch err := r.delete(ctx, m.Backup.ID, o.Deletions); {
		case store.IsRefusal(err):
			refusal, refused[m.Backup.Chain] = cmp.Or(refusal, err), true
		case err != nil:
			return deleted, err
		default:
			deleted = append(deleted, m.Backup)
		}
	}
	for _, m := range c.ordered {
		needed[m.Backup.ID], needed[m.Backup.Parent] = true, true
	}
	for _, d := range c.damage {
		needed[d.Backup] = true
	}
	for _, id := range o.Incomplete {
		if !needed[id] && !c.protected[id] && c.followers[id] != 0 {
			if err := r.delete(ctx, id, o.Deletions); err != nil {
				return deleted, err
			}
		}
	}
	return deleted, refusal
}

// needed returns the IDs of the backups that pruning must keep.
func (c *catalog) needed(o PruneOptions) map[string]bool {
	wanted := func(b Backup) bool { return o.Keep(b) || o.Selected[b.ID] || c.protected[b.ID] }
	chains := map[string]bool{c.ordered[len(c.ordered)-1].Backup.Chain: true}
	restorable := map[string]bool{} // by source
	for _, m := range slices.Backward(c.ordered) {
		if restorable[m.Backup.Source] {
			continue
		}
		if _, whole := c.extensible(m, m.Backup.Recipients); whole && len(m.Backup.Unreadable) == 0 {
			chains[m.Backup.Chain], restorable[m.Backup.Source] = true, true
		}
	}
	// A backup that has left no object was usually pruned, so only a recent successor lets it keep a chain.
	unreadable := c.unreadable(o.Incomplete)
	stored := slices.DeleteFunc(slices.Clone(unreadable), func(id string) bool { return len(c.objects[id]) == 0 })
	// An archived backup is intact, and never expires.
	protected := slices.DeleteFunc(slices.Clone(unreadable), func(id string) bool { return !c.protected[id] && c.refused[id] == nil })
	for _, chain := range slices.Concat(
		c.chainsContinuedBy(unreadable, o.Keep),
		c.chainsContinuedBy(stored, wanted),
		c.chainsContinuedBy(protected, func(Backup) bool { return true }),
	) {
		chains[chain] = true
	}
	needed := map[string]bool{}
	for _, m := range slices.Backward(c.ordered) {
		// All earlier backups of a chain stay, because a lost manifest can hide a dependency.
		if chains[m.Backup.Chain] = chains[m.Backup.Chain] || wanted(m.Backup); chains[m.Backup.Chain] {
			for b := m; b != nil && !needed[b.Backup.ID]; b = c.manifests[b.Backup.Parent] {
				needed[b.Backup.ID] = true
			}
		}
	}
	return needed
}

// unreadable returns the sorted IDs of the backups that are known to have existed, and have no readable manifest.
func (c *catalog) unreadable(incomplete []string) []string {
	ids := slices.Collect(maps.Keys(c.objects))
	ids = slices.AppendSeq(slices.AppendSeq(ids, maps.Keys(c.followers)), maps.Keys(c.protected))
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool {
		return c.manifests[id] != nil || slices.Contains(incomplete, id) && !c.protected[id]
	})
}

// chainsContinuedBy returns the chains that backups without a readable manifest may still need.
// Such a backup can only continue the chain of its predecessor. It counts as expired when keep
// rejects its successor. unreadable is sorted.
func (c *catalog) chainsContinuedBy(unreadable []string, keep func(Backup) bool) (chains []string) {
	var times []string
	for _, id := range unreadable {
		times = append(times, timeOfID(id))
	}
	successors := map[string]*manifest{} // by source
	for _, m := range slices.Backward(c.ordered) {
		next := successors[m.Backup.Source]
		successors[m.Backup.Source] = m
		i, _ := slices.BinarySearch(times, timeOfID(m.Backup.ID))
		if i < len(times) && (next == nil || times[i] <= timeOfID(next.Backup.ID) && keep(next.Backup)) {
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
func (r *Repository) delete(ctx context.Context, id string, options Deletions) error {
	if err := notify(options.Deleting, id); err != nil {
		return err
	}
	for range 2 {
		objects, err := r.store.List(ctx, r.job+"/"+id+"/")
		if err != nil {
			return err
		}
		if slices.ContainsFunc(objects, func(o store.Object) bool { return o.Name == r.protection(id) }) {
			return ashlar.E("delete backup", ashlar.Conflict, id, errors.New("the backup has been protected meanwhile"))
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
