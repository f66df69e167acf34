package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// FindOptions holds the options of [Repository.Find].
type FindOptions struct {
	Identities []age.Identity // private keys
	// Pattern is a file name, in which case is ignored. It may have the wildcards of [path.Match].
	// With slashes it matches the end of a path, and with a leading slash the whole path.
	Pattern string
	// Limit, unless 0, makes the search fail with [ashlar.TooBig] if more versions match. They are held in memory.
	Limit int
	// Searched, unless nil, is called after each backup.
	Searched func(done, total int)

	// sites has the ID of the newest site backup that refers to each backup of a member.
	sites map[string]string
}

// Version is one state of a file.
type Version struct {
	File
	Backup string // ID of the newest backup that has this version
	// Site is the ID of the newest site backup that has this version. Only [Repository.FindInMember] sets it.
	Site string

	order, siteOrder int // of Backup, and of the backup to which Site refers
}

// Find searches all backups, and returns each version of the matching files, sorted by path and then
// oldest first. It reads no file data. If some backups are damaged or need another key, it returns the
// versions from all others together with an error. After any other error the result is nil.
func (r *Repository) Find(ctx context.Context, o FindOptions) ([]Version, error) {
	c, err := r.loadWithCopies(ctx)
	if err != nil {
		return nil, err
	}
	_, damage := c.list()
	if len(c.ordered) == 0 && len(damage) == 0 {
		return nil, ErrNoBackup
	}
	var skipped []error
	for _, d := range damage {
		skipped = append(skipped, &d)
	}
	s := &search{pattern: newPattern(o.Pattern), order: map[string]int{}, versions: map[File]*Version{}, searched: map[string]bool{}, report: o.Searched, limit: o.Limit, sites: o.sites}
	isParent := map[string]bool{}
	for i, m := range c.ordered {
		s.order[m.Backup.ID], isParent[m.Backup.Parent] = i, true
	}
	if len(c.ordered) > 0 && !slices.ContainsFunc(c.ordered, func(m *manifest) bool { return !m.Backup.Image }) {
		return nil, errImage(c.ordered[0].Backup.Name)
	}
	for _, m := range c.ordered {
		if isParent[m.Backup.ID] || m.Backup.Image {
			continue
		}
		chain, err := c.chain(m.Backup.ID)
		if err == nil {
			err = s.searchChain(ctx, r, chain, o.Identities)
		}
		if errors.Is(err, ashlar.Corrupt) || errors.Is(err, errOtherKey) {
			skipped = append(skipped, err)
		} else if err != nil {
			return nil, err
		}
	}
	found := make([]Version, 0, len(s.versions))
	for _, v := range s.versions {
		found = append(found, *v)
	}
	slices.SortFunc(found, func(a, b Version) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.order, b.order)) })
	return found, errors.Join(skipped...)
}

// pattern holds the components of [FindOptions.Pattern] in lower case. The first is empty in an absolute pattern.
type pattern []string

func newPattern(text string) pattern { return strings.Split(strings.ToLower(path.Clean(text)), "/") }

// matchComponent also accepts the name itself, which may have characters that a pattern must escape.
func matchComponent(pattern, name string) bool {
	name = strings.ToLower(name)
	ok, _ := path.Match(pattern, name) // a malformed pattern matches only itself
	return ok || pattern == name
}

func (p pattern) matchesName(name string) bool { return matchComponent(p[len(p)-1], name) }

func (p pattern) matchesPath(file string) bool {
	names := strings.Split(file, "/")
	return len(names) >= len(p) && slices.EqualFunc(p, names[len(names)-len(p):], matchComponent)
}

// search is the state of one call of Find. After each backup it looks only at the matches that have changed.
type search struct {
	pattern  pattern
	order    map[string]int // by backup ID
	versions map[File]*Version
	searched map[string]bool // by backup ID
	report   func(done, total int)
	limit    int
	sites    map[string]string // see FindOptions

	// The other fields belong to the chain that is being loaded.
	reader   *Reader
	last     string                    // ID of the last complete backup
	lastSite string                    // ID of the last complete backup that is in sites, or ""
	matches  map[ashlar.Inode][]*match // the names that match the end of the pattern
	changed  map[ashlar.Inode]bool
	dirMoved bool
	decoder  stream.EntryDecoder
}

// match is a directory entry, and the version that it had in the last backup.
type match struct {
	dir     ashlar.Inode
	name    string
	entry   *wire.BucketEntry // set if name may stand for an S3 object whose key matches
	version *Version          // nil if the entry is new, or its path does not match
	since   int               // the order of the backup from which the entry has had that version
}

func (s *search) searchChain(ctx context.Context, r *Repository, chain []*manifest, identities []age.Identity) (err error) {
	if s.reader, err = r.newReader(chain, identities); err != nil {
		return err
	}
	s.matches, s.changed, s.dirMoved, s.lastSite = map[ashlar.Inode][]*match{}, map[ashlar.Inode]bool{}, false, ""
	err = s.reader.load(ctx, chain, loadHooks{record: s.observe, loaded: s.examine})
	for _, matches := range s.matches {
		for _, m := range matches {
			s.endVersion(m)
		}
	}
	return errors.Join(err, s.reader.Close())
}

// endVersion records that the last complete backup has the version of a match.
func (s *search) endVersion(m *match) {
	if v := m.version; v != nil && s.order[s.last] > v.order {
		v.Backup, v.order = s.last, s.order[s.last]
	}
	if v, order := m.version, s.order[s.lastSite]; v != nil && s.lastSite != "" && order >= max(m.since, v.siteOrder) {
		v.Site, v.siteOrder = s.sites[s.lastSite], order
	}
	m.version = nil
}

func (s *search) observe(r *stream.Record) {
	switch r.Kind {
	case stream.Create, stream.Link:
		s.dirMoved = s.dirMoved || r.Kind == stream.Link && r.Type == ashlar.TypeDir
		if e, names := s.decoder.Add(r.Name); e != nil && s.pattern.matchesName(path.Base(e.Key)) {
			s.matches[r.Inode] = append(s.matches[r.Inode], &match{dir: r.Dir, name: names[0], entry: e})
		} else if s.pattern.matchesName(r.Name) {
			s.matches[r.Inode] = append(s.matches[r.Inode], &match{dir: r.Dir, name: r.Name})
		}
	case stream.Unlink:
		matches := s.matches[r.Inode]
		if i := slices.IndexFunc(matches, func(m *match) bool { return m.dir == r.Dir && m.name == r.Name }); i >= 0 {
			s.endVersion(matches[i])
			s.matches[r.Inode] = slices.Delete(matches, i, i+1)
		}
	}
	if len(s.matches[r.Inode]) > 0 {
		s.changed[r.Inode] = true
	}
}

// examine finds the versions that a backup has added.
func (s *search) examine(backup *manifest) error {
	id, inodes := backup.Backup.ID, maps.Keys(s.changed)
	if s.dirMoved {
		inodes = maps.Keys(s.matches)
	}
	paths := map[ashlar.Inode]string{s.reader.root: ""}
	for ino := range inodes {
		for _, m := range s.matches[ino] {
			s.endVersion(m)
			dir, err := s.pathOf(m.dir, paths)
			if err != nil {
				return err
			}
			object, matches, err := s.matchPath(m, dir)
			if err != nil {
				return err
			} else if !matches {
				continue
			}
			file, err := s.reader.describe(ino, dir+"/"+m.name)
			if err != nil {
				return err
			}
			if file.Object = object; s.versions[file] == nil {
				s.versions[file] = &Version{File: file, Backup: id, order: s.order[id]}
			}
			if m.version, m.since = s.versions[file], s.order[id]; s.limit > 0 && len(s.versions) > s.limit {
				return ashlar.E("search backups", ashlar.TooBig, "", fmt.Errorf("more than %d versions match; use a narrower pattern, or list one backup with `ashlar backup ls`", s.limit))
			}
		}
	}
	s.last, s.changed, s.dirMoved, s.searched[id] = id, map[ashlar.Inode]bool{}, false, true
	if s.sites[id] != "" {
		s.lastSite = id
	}
	if s.report != nil {
		s.report(len(s.searched), len(s.order))
	}
	return nil
}

// matchPath reports whether the path of an entry matches, or else the path of the object that it stands for.
func (s *search) matchPath(m *match, dir string) (o Object, matches bool, err error) {
	if m.entry != nil {
		if matches, err = s.reader.isStateDir(m.dir, path.Base(dir)); matches {
			o = newObject(path.Dir(dir), m.entry)
		}
	}
	return o, s.pattern.matchesPath(dir+"/"+m.name) || matches && s.pattern.matchesPath(path.Clean(o.Path)), err
}

// pathOf returns the path of a directory, and adds it to the known paths.
func (s *search) pathOf(dir ashlar.Inode, known map[ashlar.Inode]string) (string, error) {
	if p, ok := known[dir]; ok {
		return p, nil
	}
	known[dir] = "" // ends the recursion in a directory that contains itself
	e, err := s.reader.index.get(key(tableParents, dir))
	if err != nil || e == nil {
		return "", cmp.Or(err, inconsistent(dir, "has no name"))
	}
	parent, err := s.pathOf(e.Dir, known)
	known[dir] = parent + "/" + e.Name
	return known[dir], err
}
