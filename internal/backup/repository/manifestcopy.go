package repository

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// manifestCopySuffix ends the name of the second copy of a manifest.
const manifestCopySuffix = manifestSuffix + indexSuffix

// writeManifest stores a manifest and its copy. It returns the names of the objects.
func (r *Repository) writeManifest(ctx context.Context, m *manifest) ([]string, error) {
	suffixes := []string{manifestSuffix, manifestCopySuffix}
	names := make([]string, len(suffixes))
	var group errgroup.Group
	for i, suffix := range suffixes {
		group.Go(func() (err error) {
			names[i], err = r.writeJSON(ctx, m.Backup.ID, suffix, m)
			return err
		})
	}
	return names, group.Wait()
}

// scanWithCopies is like scan, but replaces each unreadable manifest with its copy. Only readers use it.
// For a job such a backup stays damaged, so that the job reports it and starts a new chain.
func (r *Repository) scanWithCopies(ctx context.Context) (*catalog, error) {
	c, err := r.scan(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, id := range slices.Sorted(maps.Keys(c.objects)) {
		if c.manifests[id] == nil {
			names = append(names, c.manifestCopies(id)...)
		}
	}
	if err := c.readManifests(ctx, names); err != nil {
		return nil, err
	}
	for id := range c.manifests {
		delete(c.failures, id)
	}
	c.sort()
	return c, nil
}

// loadWithCopies is like load. See scanWithCopies.
func (r *Repository) loadWithCopies(ctx context.Context) (*catalog, error) {
	c, err := r.scanWithCopies(ctx)
	if err != nil {
		return nil, err
	}
	return c, c.tolerateRefusals()
}

func (c *catalog) manifestCopies(id string) []string {
	return slices.DeleteFunc(slices.Clone(c.objects[id]), func(name string) bool { return !strings.HasSuffix(name, manifestCopySuffix) })
}

// deleteObjects tries to delete each of the named objects.
func (r *Repository) deleteObjects(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		err = errors.Join(err, r.store.Delete(ctx, name))
	}
	return err
}

// WithoutManifest finds the backups that have objects but no manifest. A copy of the manifest shows that
// such a backup was complete, so it is damaged. Of the others, it returns those that may be the newest.
// These are usually running or interrupted.
func (r *Repository) WithoutManifest(ctx context.Context) (damage []Damage, incomplete []string, err error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(c.objects)) {
		switch {
		case c.manifests[id] != nil || slices.ContainsFunc(c.damage, func(d Damage) bool { return d.Backup == id }):
		case len(c.manifestCopies(id)) > 0:
			damage = append(damage, *damaged(r.name(id, "*", manifestSuffix), problemMissing))
		case !c.superseded(id):
			incomplete = append(incomplete, id)
		}
	}
	return damage, incomplete, nil
}
