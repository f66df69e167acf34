package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// A site backup contains the configuration of a cluster, and refers to one backup of each volume and
// image. Each of these members has its own repository.

// Member is a volume or image in a site backup.
type Member struct {
	// Name is "VOLUME:" or "POOL/IMAGE", at the time of the site backup.
	Name string `json:"name"`
	// Key is the result of [MemberKey].
	Key string `json:"key"`
	// Backup is empty if the member has no backup yet.
	Backup string    `json:"backup,omitempty"`
	Taken  time.Time `json:"taken,omitzero"`
	Full   bool      `json:"full,omitempty"`
	// Stale is set if the member's backup has failed, so that Backup is an earlier one.
	Stale bool `json:"stale,omitempty"`
	// LacksData is set if Backup has unreadable ranges.
	LacksData bool `json:"lacks_data,omitempty"`
	Progress
}

// Volume returns the name of the volume, or false for an image.
func (m *Member) Volume() (string, bool) { return strings.CutSuffix(m.Name, ":") }

// MemberKey names the repository of a [Backup.Source]. It therefore survives a rename.
func MemberKey(source string) string { return sumOf([]byte(source))[:16] }

// Job returns the name of the job that writes to the repository.
func (r *Repository) Job() string { return r.job }

// Member returns the repository of a member. No job's name begins with an underscore.
func (r *Repository) Member(key string) *Repository { return Open(r.store, "_"+r.job+"/"+key) }

// Site returns a site backup, or the newest one if id is empty.
func (r *Repository) Site(ctx context.Context, id string) (Backup, error) {
	c, err := r.scanWithCopies(ctx)
	if err == nil && id == "" {
		id, err = c.defaultBackup()
	}
	if err != nil {
		return Backup{}, err
	}
	if _, err := c.chain(id); err != nil {
		return Backup{}, err
	}
	if b := c.manifests[id].Backup; b.Site {
		return b, nil
	}
	return Backup{}, cmderr.Hintf(ashlar.E("read backup", ashlar.Invalid, id, fmt.Errorf("job %s backs up one volume or image, and not the site", r.job)),
		"use `ashlar backup restore` without --source")
}

// References are the backups of members that the site backups in a store need.
type References struct {
	backups map[string]bool // by key and ID, with a slash
	// unreadable has the times of the site backups whose references are unknown.
	unreadable []string
}

// References reads the site backups. incomplete is as in [Deletions].
func (r *Repository) References(ctx context.Context, incomplete []string) (References, error) {
	c, err := r.load(ctx)
	if err != nil {
		return References{}, err
	}
	refs := References{backups: map[string]bool{}}
	for _, m := range c.ordered {
		for _, member := range m.Backup.Members {
			refs.backups[member.Key+"/"+member.Backup] = true
		}
	}
	for _, id := range c.unreadableStored(incomplete) {
		refs.unreadable = append(refs.unreadable, timeOfID(id))
	}
	return refs, nil
}

// needed returns the IDs of a member's backups that a site backup refers to, or may refer to. A site backup
// refers to the last backup before its own time, or to one of the two that its run can have written.
func (refs References) needed(key string, ordered []*manifest) map[string]bool {
	needed := map[string]bool{}
	for _, m := range ordered {
		if refs.backups[key+"/"+m.Backup.ID] {
			needed[m.Backup.ID] = true
		}
	}
	for _, t := range refs.unreadable {
		i := slices.IndexFunc(ordered, func(m *manifest) bool { return timeOfID(m.Backup.ID) >= t })
		if i < 0 {
			i = len(ordered)
		}
		for _, m := range ordered[max(i-1, 0):min(i+2, len(ordered))] {
			needed[m.Backup.ID] = true
		}
	}
	return needed
}

// MemberPruneOptions holds the options of [Repository.PruneMember].
type MemberPruneOptions struct {
	Deletions
	Key        string
	References References
	// Gone says that the volume or image no longer exists, and that its last backup has expired.
	Gone bool
}

// PruneMember deletes the backups of a member that no site backup needs. It keeps those after the last
// needed one, because a site backup that is being written may refer to them. It deletes all backups of a
// deleted member that no site backup has, and then reports that the repository is empty.
func (r *Repository) PruneMember(ctx context.Context, o MemberPruneOptions) (deleted int, empty bool, err error) {
	c, err := r.load(ctx)
	if err != nil {
		return 0, false, err
	}
	needed := o.References.needed(o.Key, c.ordered)
	if o.Gone && len(needed) == 0 && len(c.protected) == 0 && len(c.unreadableStored(o.Incomplete)) == 0 {
		ids := slices.Clone(o.Incomplete)
		for _, m := range slices.Backward(c.ordered) {
			ids = append(ids, m.Backup.ID)
		}
		for _, id := range ids {
			if err := r.delete(ctx, id, o.Deletions); err != nil {
				return deleted, false, err
			}
			deleted++
		}
		return deleted, true, nil
	}
	recent := map[string]bool{}
	for _, m := range slices.Backward(c.ordered) {
		if needed[m.Backup.ID] {
			break
		}
		recent[m.Backup.ID] = true
	}
	pruned, err := r.Prune(ctx, PruneOptions{
		Deletions: o.Deletions, Selected: needed,
		Keep: func(b Backup) bool { return recent[b.ID] || c.manifests[b.ID] == nil },
	})
	return len(pruned), false, err
}

// unreadableStored is like unreadable, but omits the backups that have left no object.
func (c *catalog) unreadableStored(incomplete []string) []string {
	return slices.DeleteFunc(c.unreadable(incomplete), func(id string) bool { return len(c.objects[id]) == 0 && !c.protected[id] })
}

// VerifyWithMembers is like [Repository.Verify]. For site backups, it also verifies the backups that they refer to.
func (r *Repository) VerifyWithMembers(ctx context.Context, o VerifyOptions) ([]Damage, error) {
	backups, err := r.List(ctx)
	if err != nil {
		return nil, err
	}
	referenced := map[string][]string{} // by key
	for _, b := range backups {
		for _, m := range b.Members {
			if m.Backup != "" && (o.ID == "" || o.ID == b.ID) && !slices.Contains(referenced[m.Key], m.Backup) {
				referenced[m.Key] = append(referenced[m.Key], m.Backup)
			}
		}
	}
	var found []Damage
	var needKey KeyError
	var read uint64
	verify := func(repo *Repository, id string) error {
		before := read
		damage, err := repo.Verify(ctx, VerifyOptions{ID: id, Identities: o.Identities, Select: o.Select, Progress: func(p Progress) {
			if read = before + p.Stored; o.Progress != nil {
				o.Progress(Progress{Stored: read})
			}
		}})
		found = append(found, damage...)
		if e, ok := errors.AsType[*KeyError](err); ok {
			needKey.Backups, needKey.Total, err = append(needKey.Backups, e.Backups...), needKey.Total+e.Total, nil
		}
		return err
	}
	err = verify(r, o.ID)
	for _, key := range slices.Sorted(maps.Keys(referenced)) {
		if ids := referenced[key]; err == nil && o.ID != "" {
			err = verify(r.Member(key).Expecting(ids), ids[0])
		} else if err == nil {
			err = verify(r.Member(key).Expecting(ids), "")
		}
	}
	if err == nil && len(needKey.Backups) > 0 {
		return found, &needKey
	}
	return found, err
}
