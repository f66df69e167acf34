package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// memberNamed returns the member with a name, if it has a backup.
func (b *Backup) memberNamed(name string) (Member, bool) {
	if i := slices.IndexFunc(b.Members, func(m Member) bool { return m.Name == name && m.Backup != "" }); i >= 0 {
		return b.Members[i], true
	}
	return Member{}, false
}

// nameHistory describes the site backups that have a member with one name.
type nameHistory struct {
	keys   []string          // of the members, oldest first; there are several if the name was reused
	newest string            // ID of the newest site backup
	sites  map[string]string // as in FindOptions
}

// historyOf fails if no site backup has a member with the name.
func (r *Repository) historyOf(ctx context.Context, name string) (*nameHistory, error) {
	backups, _, err := r.ListWithDamage(ctx)
	if err != nil {
		return nil, err
	}
	h := &nameHistory{sites: map[string]string{}}
	for _, b := range backups {
		if m, ok := b.memberNamed(name); ok {
			h.keys = append(slices.DeleteFunc(h.keys, func(key string) bool { return key == m.Key }), m.Key)
			h.newest, h.sites[m.Backup] = b.ID, b.ID
		}
	}
	if len(h.keys) > 0 {
		return h, nil
	}
	if _, err := r.Site(ctx, ""); err != nil {
		return nil, err
	}
	return nil, cmderr.Hintf(ashlar.E("read the backups of job", ashlar.NotExist, r.job, fmt.Errorf("no site backup contains %s", ashlar.Printable(name))),
		"write a volume with a colon; `ashlar backup list %s --sources` lists the volumes and images", r.job)
}

// OpenMember returns the repository of a volume or image, and the ID of a backup in it. id names a site
// backup or a backup of the member itself. The default is the newest site backup.
func (r *Repository) OpenMember(ctx context.Context, name, id string) (*Repository, string, error) {
	site, err := r.Site(ctx, id)
	ofMember := id != "" && errors.Is(err, ashlar.NotExist)
	if err != nil && !ofMember {
		return nil, "", err
	}
	if m, ok := site.memberNamed(name); ok {
		return r.Member(m.Key), m.Backup, nil
	}
	h, err := r.historyOf(ctx, name)
	if err != nil {
		return nil, "", err
	}
	if !ofMember {
		return nil, "", cmderr.Hintf(ashlar.E("read backup", ashlar.NotExist, site.ID, fmt.Errorf("the site backup does not contain %s", ashlar.Printable(name))),
			"to use the newest backup that contains it, add --backup %s", h.newest)
	}
	for _, key := range h.keys[:len(h.keys)-1] {
		c, err := r.Member(key).scan(ctx)
		if err != nil || len(c.objects[id]) > 0 {
			return r.Member(key), id, err
		}
	}
	return r.Member(h.keys[len(h.keys)-1]), id, nil
}

// FindInMember is like [Repository.Find]. It searches each volume that has a name in any site backup.
func (r *Repository) FindInMember(ctx context.Context, name string, o FindOptions) ([]Version, error) {
	h, err := r.historyOf(ctx, name)
	if err != nil {
		return nil, err
	}
	o.sites = h.sites
	all := []Version{}
	var skipped []error
	for _, key := range h.keys {
		found, err := r.Member(key).Find(ctx, o)
		if found == nil && (len(h.keys) == 1 || !errors.Is(err, ErrNoBackup)) {
			return nil, err
		}
		all, skipped = append(all, found...), append(skipped, err)
	}
	slices.SortStableFunc(all, func(a, b Version) int { return cmp.Compare(a.Path, b.Path) })
	return all, errors.Join(skipped...)
}
