// Package repository keeps the backups of one job in a store. A backup is a snapshot stream, cut
// into compressed and encrypted segments. The format is described in docs/internals/format/backup.md.
//
// Only [Repository.Read] and a full [Repository.Verify] need the private key. The name of every
// object contains the checksum of its contents, so concurrent writers cannot overwrite each other.
package repository

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// formatVersion is the version of the manifests that are written. Version 1 is read in the same way.
const formatVersion = 2

// An object is named JOB/BACKUP/CHECKSUM, followed by one of these suffixes.
const (
	segmentSuffix  = ".segment"
	indexSuffix    = ".index"
	receiptSuffix  = ".receipt"
	manifestSuffix = ".manifest"
)

// chainMax limits the backups in a chain, because a restore reads the index of each one.
const chainMax = 1000

// Repository is the set of backups of one job.
type Repository struct {
	store    store.Store
	job      string
	expected []string
	source   string
}

// Open returns the repository of a job. It does not access the store.
func Open(s store.Store, job string) *Repository { return &Repository{store: s, job: job} }

// Expecting returns a repository that treats the absence of the given backups as damage. The store
// alone cannot tell a backup whose manifest was deleted from an incomplete one. ids are sorted, oldest first.
func (r *Repository) Expecting(ids []string) *Repository {
	return &Repository{r.store, r.job, ids, r.source}
}

// Expected returns the argument of [Repository.Expecting].
func (r *Repository) Expected() []string { return r.expected }

// Of returns a repository whose Newest and Base consider only the backups with the given [Backup.Source].
// Without a source, they use the source of the last expected backup, or else all sources.
func (r *Repository) Of(source string) *Repository {
	return &Repository{r.store, r.job, r.expected, source}
}

// Jobs returns the names of the jobs that have a complete backup in a store.
func Jobs(ctx context.Context, s store.Store) ([]string, error) {
	objects, err := s.List(ctx, "")
	jobs := map[string]bool{}
	for _, o := range objects {
		if (strings.HasSuffix(o.Name, manifestSuffix) || strings.HasSuffix(o.Name, manifestCopySuffix)) && strings.Count(o.Name, "/") >= 2 {
			jobs[path.Dir(path.Dir(o.Name))] = true
		}
	}
	if len(jobs) == 0 && slices.ContainsFunc(objects, func(o store.Object) bool { return strings.HasSuffix(o.Name, manifestSuffix) }) {
		return nil, ashlar.E("list backups", ashlar.Invalid, s.String(), errors.New("this is a part of a store; give the store and the job as two arguments"))
	}
	return slices.Sorted(maps.Keys(jobs)), err
}

// Backup describes a complete backup.
type Backup struct {
	ID         string          `json:"id"`
	Parent     string          `json:"parent,omitempty"` // empty in a full backup
	Chain      string          `json:"chain"`            // ID of the full backup
	Image      bool            `json:"image,omitempty"`
	Source     string          `json:"source"`
	Name       string          `json:"name"`
	Snapshot   stream.Snapshot `json:"snapshot"`
	Finished   time.Time       `json:"finished"`
	Recipients []string        `json:"recipients"`
	// Unreadable has the data that the cluster could not read, sorted by inode. The next increment must include it.
	Unreadable []stream.Range `json:"unreadable,omitempty"`
	// Site is set if the backup contains the configuration of a cluster, whose volumes and images are the Members.
	Site    bool     `json:"site,omitempty"`
	Members []Member `json:"members,omitempty"`
	Progress
	// Protected and Archived come from the listing of the store, and not from the manifest.
	// Archived is set if an object of the backup is in an archive storage class.
	Protected bool `json:"protected,omitempty"`
	Archived  bool `json:"archived,omitempty"`
}

// LacksData reports whether the cluster could not read some data of the backup or of its members.
func (b *Backup) LacksData() bool {
	return len(b.Unreadable) > 0 || slices.ContainsFunc(b.Members, func(m Member) bool { return m.LacksData })
}

// Progress counts the work of one backup.
type Progress struct {
	Files  uint64 `json:"files"`  // new or changed inodes
	Bytes  uint64 `json:"bytes"`  // file data before compression
	Stored uint64 `json:"stored"` // size of the segments
}

func (p *Progress) add(q Progress) {
	p.Files += q.Files
	p.Bytes += q.Bytes
	p.Stored += q.Stored
}

// manifest is the object that completes a backup.
type manifest struct {
	Version  int           `json:"version"`
	Backup   Backup        `json:"backup"`
	Header   stream.Header `json:"header"`
	Segments []segment     `json:"segments"`
	// Sequence is higher than in all manifests that the writer has found.
	Sequence uint64 `json:"sequence,omitempty"`
	// Follows has the IDs of earlier backups whose own sequence number may be unknown.
	Follows []string `json:"follows,omitempty"`
}

// Damage describes an object that is missing or damaged.
type Damage struct {
	Backup  string `json:"backup"`
	Object  string `json:"object"`
	Problem string `json:"problem"`
	// Archived is set if the object may be intact, but is in an archive storage class.
	Archived bool `json:"archived,omitempty"`
}

// Error names the backup and the object.
func (d *Damage) Error() string {
	if d.Archived {
		return fmt.Sprintf("backup %s is archived: %s: %s", d.Backup, d.Object, d.Problem)
	}
	return fmt.Sprintf("backup %s is damaged: %s: %s", d.Backup, d.Object, d.Problem)
}

// Unwrap makes the error match [ashlar.Corrupt].
func (d *Damage) Unwrap() error { return ashlar.E("read backup", ashlar.Corrupt, d.Object, nil) }

const (
	problemMissing    = "the object is missing"
	problemUnreadable = "reading the object fails with an I/O error"
	problemArchived   = "the object is in an archive storage class; restore it from there first"
	problemChecksum   = "the checksum does not match"
)

func damaged(object, problem string) *Damage {
	return &Damage{Backup: path.Base(path.Dir(object)), Object: object, Problem: problem}
}

func sumOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func (r *Repository) name(id, sum, suffix string) string {
	return r.job + "/" + id + "/" + sum + suffix
}

// read returns a range of an object, and verifies the checksum of the range.
func (r *Repository) read(ctx context.Context, name string, offset, length int64, sum string) ([]byte, error) {
	b, err := r.store.Read(ctx, name, offset, length)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, damaged(name, problemMissing)
	case errors.Is(err, syscall.EIO), errors.Is(err, syscall.EBADMSG): // as for a bad sector, which concerns only this object
		return nil, damaged(name, problemUnreadable)
	case err == nil && sumOf(b) != sum:
		return nil, damaged(name, problemChecksum)
	}
	return b, err
}

func (r *Repository) readJSON(ctx context.Context, name string, v any) error {
	sum, _, _ := strings.Cut(path.Base(name), ".")
	b, err := r.read(ctx, name, 0, store.ToEnd, sum)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return damaged(name, err.Error())
	}
	return nil
}

func (r *Repository) writeJSON(ctx context.Context, id, suffix string, v any) (name string, err error) {
	b, err := json.Marshal(v)
	if err != nil {
		return "", err
	}
	name = r.name(id, sumOf(b), suffix)
	return name, r.store.Create(ctx, name, b)
}

// catalog is what one listing of the repository found.
type catalog struct {
	repo      *Repository
	sizes     map[string]int64     // by object name
	objects   map[string][]string  // by backup ID, also of incomplete backups
	manifests map[string]*manifest // by backup ID
	ordered   []*manifest          // oldest first
	damage    []Damage             // unreadable manifests, and the missing manifests of expected backups
	failures  map[string]error     // by backup ID: why a manifest that may be intact was not read
	refused   map[string]*Damage   // by backup ID: the failures for which the store refuses this one manifest
	sequence  uint64               // the highest of all manifests
	followers map[string]uint64    // by backup ID: the lowest sequence number of a manifest that has it in Follows
	protected map[string]bool      // by backup ID
	archived  map[string]bool      // by backup ID and by object name
}

// load lists the repository and reads its manifests.
func (r *Repository) load(ctx context.Context) (*catalog, error) {
	c, err := r.scan(ctx)
	if err != nil {
		return nil, err
	}
	return c, c.tolerateRefusals()
}

// tolerateRefusals counts a manifest that the store refuses to return as damage, so that an old backup cannot
// stop new ones. It returns any other reason why the catalog lacks a manifest that may be intact.
func (c *catalog) tolerateRefusals() error {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(c.failures))) {
		if c.refused[id] == nil {
			return c.failures[id]
		}
		delete(c.failures, id)
		c.damage = append(c.damage, *c.refused[id])
	}
	return nil
}

// scan is like load, but leaves the errors of single manifests in the catalog.
func (r *Repository) scan(ctx context.Context) (*catalog, error) {
	objects, err := r.store.List(ctx, r.job+"/")
	if err != nil {
		return nil, err
	}
	c := &catalog{repo: r, sizes: map[string]int64{}, objects: map[string][]string{}, manifests: map[string]*manifest{}, failures: map[string]error{}}
	c.protected, c.archived = map[string]bool{}, map[string]bool{}
	c.refused = map[string]*Damage{}
	var names []string // of the manifests
	for _, o := range objects {
		id, file, _ := strings.Cut(strings.TrimPrefix(o.Name, r.job+"/"), "/")
		if file == protectionFile {
			c.protected[id] = true
		} else if o.Archived {
			c.archived[id], c.archived[o.Name] = true, true
		}
		if strings.Contains(file, "/") || !slices.Contains([]string{segmentSuffix, indexSuffix, receiptSuffix, manifestSuffix}, path.Ext(file)) {
			continue
		}
		c.sizes[o.Name], c.objects[id] = o.Size, append(c.objects[id], o.Name)
		if path.Ext(file) == manifestSuffix {
			names = append(names, o.Name)
		}
	}
	if err := c.readManifests(ctx, names); err != nil {
		return nil, err
	}
	for _, id := range r.expected {
		if c.manifests[id] == nil && c.failures[id] == nil && !slices.ContainsFunc(c.damage, func(d Damage) bool { return d.Backup == id }) {
			c.damage = append(c.damage, *damaged(r.name(id, "*", manifestSuffix), problemMissing))
		}
	}
	c.sort()
	return c, nil
}

// readManifests adds the named objects to the catalog.
func (c *catalog) readManifests(ctx context.Context, names []string) error {
	manifests, errs := make([]manifest, len(names)), make([]error, len(names))
	var group errgroup.Group
	group.SetLimit(readsAtOnce)
	for i, name := range names {
		group.Go(func() error {
			errs[i] = c.repo.readJSON(ctx, name, &manifests[i])
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for i, name := range names {
		id := path.Base(path.Dir(name))
		if err := c.addManifest(id, name, &manifests[i], errs[i]); err != nil {
			c.failures[id] = err
		}
		if d := c.refusal(name, errs[i]); d != nil && c.refused[id] == nil {
			c.refused[id] = d
		}
	}
	return nil
}

// refusal describes the error of a read if the store refuses that one object. Otherwise it returns nil.
func (c *catalog) refusal(name string, err error) *Damage {
	if !store.IsRefusal(err) || store.IsWrongKey(err) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	d := damaged(name, err.Error())
	if d.Archived = c.archived[name] || store.IsArchived(err); d.Archived {
		d.Problem = problemArchived
	}
	return d
}

// addManifest takes the result of reading a manifest.
func (c *catalog) addManifest(id, name string, m *manifest, err error) error {
	if d, ok := errors.AsType[*Damage](err); ok {
		if d.Problem != problemMissing { // otherwise it was pruned after the listing
			c.damage = append(c.damage, *d)
		}
		return nil
	}
	switch {
	case err != nil:
		return err
	case m.Version > formatVersion:
		return ashlar.E("read backup", ashlar.Version, name, fmt.Errorf("the backup has format version %d; read it with a newer release", m.Version))
	case m.Backup.ID != id || slices.ContainsFunc(m.Segments, segment.invalid):
		c.damage = append(c.damage, *damaged(name, "the manifest does not describe this backup"))
	case c.manifests[id] == nil || c.missing(c.manifests[id]) != nil:
		// Concurrent writers can leave several manifests. They describe the same snapshot.
		c.manifests[id] = m
	}
	return nil
}

// missing returns an error for the first segment of a backup that is absent or has the wrong size.
func (c *catalog) missing(m *manifest) error {
	for _, s := range m.Segments {
		name := c.repo.name(m.Backup.ID, s.Sum, segmentSuffix)
		if size, ok := c.sizes[name]; !ok {
			return damaged(name, problemMissing)
		} else if size != s.Size {
			return damaged(name, fmt.Sprintf("the object has %d bytes, not %d", size, s.Size))
		}
	}
	return nil
}

// chain returns the backups that a restore of id needs, starting with the full backup. With an
// error, it returns those that it found.
func (c *catalog) chain(id string) (chain []*manifest, err error) {
	for next := id; next != "" && err == nil; {
		m := c.manifests[next]
		bad := slices.IndexFunc(c.damage, func(d Damage) bool { return d.Backup == next })
		switch {
		case m == nil && c.failures[next] != nil:
			err = c.failures[next]
		case m == nil && bad >= 0:
			err = &c.damage[bad]
		case m == nil && next == id:
			err = ashlar.E("read backup", ashlar.NotExist, id, fmt.Errorf("job %s has no complete backup with this ID in %s", c.repo.job, c.repo.store))
		case m == nil:
			err = &Damage{Backup: id, Object: c.repo.name(next, "*", manifestSuffix), Problem: "the manifest of an earlier backup in the chain is missing"}
		case len(chain) == len(c.manifests):
			err = &Damage{Backup: id, Object: c.repo.name(next, "*", manifestSuffix), Problem: "the backup depends on itself"}
		default:
			chain, next = append(chain, m), m.Backup.Parent
		}
	}
	slices.Reverse(chain)
	return chain, err
}

// List returns the complete backups, oldest first. It omits backups whose manifest is damaged.
func (r *Repository) List(ctx context.Context) ([]Backup, error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, err
	}
	backups, _ := c.list()
	return backups, nil
}

// ListWithDamage is like [Repository.List], but also uses the copies of manifests, and describes the omitted backups.
func (r *Repository) ListWithDamage(ctx context.Context) ([]Backup, []Damage, error) {
	c, err := r.loadWithCopies(ctx)
	if err != nil {
		return nil, nil, err
	}
	backups, damage := c.list()
	return backups, damage, nil
}

// ListAndCheck is like [Repository.List]. It also reports the omitted backups, and each backup of a source that has a
// missing segment or a segment of the wrong size. It reads no segments.
func (r *Repository) ListAndCheck(ctx context.Context, source string) ([]Backup, []Damage, error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, nil, err
	}
	backups, damage := c.list()
	for _, m := range c.ordered {
		if d, ok := errors.AsType[*Damage](c.missing(m)); ok && m.Backup.Source == source {
			damage = append(damage, *d)
		}
	}
	return backups, damage, nil
}

// list returns the complete backups, oldest first, and the damage of the backups without a readable manifest.
func (c *catalog) list() ([]Backup, []Damage) {
	backups := make([]Backup, len(c.ordered))
	for i, m := range c.ordered {
		backups[i] = m.Backup
		backups[i].Protected, backups[i].Archived = c.protected[m.Backup.ID], c.archived[m.Backup.ID]
	}
	return backups, slices.DeleteFunc(slices.Clone(c.damage), func(d Damage) bool { return c.manifests[d.Backup] != nil })
}

// Newest returns the ID of the newest backup, or "" if there is none. If a damaged manifest may belong to
// a newer backup, it also returns that [Damage].
func (r *Repository) Newest(ctx context.Context) (id string, err error) {
	c, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	return c.newestID()
}

func (c *catalog) newestID() (id string, err error) {
	if m := c.newest(); m != nil {
		id = m.Backup.ID
	}
	for _, d := range slices.Backward(c.damage) {
		if c.manifests[d.Backup] == nil && !c.superseded(d.Backup) {
			return id, &d
		}
	}
	return id, nil
}

// Base returns the backup on which the next incremental backup should build. It returns nil if a
// full backup is due: there is no backup, the keys have changed, the newest chain is archived, lacks an object
// or too much data, its increments outweigh its full backup, or too much of its data is obsolete.
func (r *Repository) Base(ctx context.Context, recipients []string) (*Backup, error) {
	c, err := r.load(ctx)
	if err != nil {
		return nil, err
	}
	newest := c.newest()
	if newest == nil {
		return nil, nil
	}
	chain, ok := c.extensible(newest, recipients)
	if !ok || c.archivedIn(newest.Backup.ID) != "" || len(chain) >= chainMax || len(newest.Backup.Unreadable) >= unreadableMax {
		return nil, nil
	}
	var increments uint64
	for _, m := range chain[1:] {
		increments += m.Backup.Stored
	}
	if increments > chain[0].Backup.Stored || isFragmented(chain) {
		return nil, nil
	}
	return &newest.Backup, nil
}

// Archived returns the ID of an archived backup that a restore of id needs, or "".
func (r *Repository) Archived(ctx context.Context, id string) (string, error) {
	c, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	return c.archivedIn(id), nil
}

func (c *catalog) archivedIn(id string) string {
	chain, err := c.chain(id)
	if d, ok := errors.AsType[*Damage](err); ok && d.Archived {
		return d.Backup
	}
	if i := slices.IndexFunc(chain, func(m *manifest) bool { return c.archived[m.Backup.ID] }); i >= 0 {
		return chain[i].Backup.ID
	}
	return ""
}

// extensible returns the chain of a backup, and reports whether it is whole and has the given keys.
func (c *catalog) extensible(m *manifest, recipients []string) ([]*manifest, bool) {
	chain, err := c.chain(m.Backup.ID)
	return chain, err == nil && slices.Equal(m.Backup.Recipients, slices.Sorted(slices.Values(recipients))) &&
		!slices.ContainsFunc(chain, func(m *manifest) bool { return c.missing(m) != nil })
}
