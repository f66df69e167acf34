package siteconfig

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/client"
)

// inodePlan keeps the creation of a missing directory from failing at an inode quota. The directory must
// fit into the existing quotas. It is created before a new or lower limit is set above it, because a
// limit may be below the usage, and the usage of a new quota is unknown.
type inodePlan struct {
	quotas  map[string]map[string]client.Quota // the existing quotas, by volume and path
	limits  map[directory]*limitChange
	created map[directory]bool
	added   map[directory]uint64 // the number of directories that are created in a tree
}

func newInodePlan() inodePlan {
	return inodePlan{map[string]map[string]client.Quota{}, map[directory]*limitChange{}, map[directory]bool{}, map[directory]uint64{}}
}

// limitChange is a valid change of a quota.
type limitChange struct {
	review   *review
	position int // in planner.changes
	inodes   uint64
	tightens bool
}

// planInodeLimit records the new limit of a directory. A limit of 0 is none.
func (r *review) planInodeLimit(dir directory, from, to uint64) {
	r.ifValid = append(r.ifValid, func() {
		r.inodes.limits[dir] = &limitChange{r, len(r.changes), to, to != 0 && (from == 0 || to < from)}
	})
}

// firstTightening returns the first change that sets a new or lower limit above a directory, or nil.
func (p *inodePlan) firstTightening(dir directory) (first *limitChange) {
	for _, above := range dir.lineage() {
		if c := p.limits[above]; c != nil && c.tightens && (first == nil || c.position < first.position) {
			first = c
		}
	}
	return first
}

// claimInodes fails unless the quotas allow the missing directories on the path of dir.
func (r *review) claimInodes(ctx context.Context, dir directory, missing []directory) error {
	p := &r.inodes
	missing = slices.DeleteFunc(missing, func(d directory) bool { return p.created[d] })
	quotas, err := r.existingQuotas(ctx, dir.volume)
	if err != nil || len(missing) == 0 {
		return err
	}
	creator := p.firstTightening(dir)
	for _, above := range dir.lineage() {
		q := quotas[above.path]
		if c := p.limits[above]; c != nil && (creator == nil || c.position < creator.position) {
			q.InodesLimit = c.inodes
		}
		if q.InodesLimit != 0 && q.Inodes+p.added[above]+uint64(len(missing)) > q.InodesLimit {
			return fmt.Errorf("the missing directory %s would exceed the inode quota of %s; raise it first with `ashlar quota set`", dir, above)
		}
	}
	r.ifValid = append(r.ifValid, func() {
		if creator != nil {
			creator.review.directories = append(creator.review.directories, dir)
		}
		for _, d := range missing {
			p.created[d] = true
			for _, above := range d.lineage() {
				p.added[above]++
			}
		}
	})
	return nil
}

// existingQuotas returns the quotas of a volume by their paths.
func (p *planner) existingQuotas(ctx context.Context, volume string) (map[string]client.Quota, error) {
	if known := p.inodes.quotas[volume]; known != nil || p.live.volumeStatus(volume) == nil {
		return known, nil
	}
	v, err := p.live.volume(ctx, volume)
	if err != nil {
		return nil, err
	}
	list, err := v.Quotas()
	if err != nil {
		return nil, err
	}
	quotas := map[string]client.Quota{}
	for _, q := range list {
		if hasPath(q) {
			quotas[rooted(q.Path)] = q
		}
	}
	p.inodes.quotas[volume] = quotas
	return quotas, nil
}
