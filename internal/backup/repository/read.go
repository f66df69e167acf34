package repository

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// ReadOptions holds the options of [Repository.Read].
type ReadOptions struct {
	Identities []age.Identity // private keys
	// Path selects one file or directory of a volume. A directory becomes the root of the stream.
	// Any other file becomes the only entry of its directory, which becomes the root.
	Path string
	// Versions adds the old versions, delete markers and unmapped objects below Path, if that is a directory within a bucket.
	Versions bool
	// Files, unless nil, limits the stream of a whole volume to the files with these absolute paths, and their directories.
	Files []string
}

// Reader is a backup, merged with those that it depends on into one full stream.
type Reader struct {
	repo       *Repository
	identities []age.Identity
	header     stream.Header
	root       ashlar.Inode // of the volume, regardless of Path
	index      *index
	segments   []indexedSegment
	only       *item           // the entry that Path selects, unless it is a directory
	part       *bucketPart     // see ReadOptions.Versions
	omitted    int             // see OmittedObjects
	files      map[string]bool // the paths that Files selects, or nil
}

type indexedSegment struct {
	object string
	blocks int
}

// Read opens a backup, or the newest one if id is empty. It reads the indexes of its chain into a
// temporary directory, but no file data. The caller must close the Reader.
func (r *Repository) Read(ctx context.Context, id string, o ReadOptions) (*Reader, error) {
	c, err := r.scanWithCopies(ctx)
	if err == nil && id == "" {
		id, err = c.defaultBackup()
	}
	if err != nil {
		return nil, err
	}
	chain, err := c.chain(id)
	if err != nil {
		return nil, c.suggestEarlier(err, id)
	}
	rd, err := r.newReader(chain, o.Identities)
	if err != nil {
		return nil, err
	}
	if err = rd.load(ctx, chain, loadHooks{}); err == nil && o.Versions {
		o.Path, err = rd.chooseWithVersions(o.Path)
	} else if err == nil {
		o.Path, err = rd.chooseWithObjects(o.Path)
	}
	if err != nil {
		return nil, errors.Join(c.suggestEarlier(err, id), rd.Close())
	}
	rd.header.Numbering = numbering(chain, o.Path)
	if o.Files != nil {
		rd.files = map[string]bool{}
		for _, p := range o.Files {
			for ; !rd.files[p]; p = path.Dir(p) {
				rd.files[p] = true
			}
		}
	}
	return rd, nil
}

// Check reads only the manifests of a backup and of those that it depends on. It returns the error
// that prevents every restore, or else the first missing segment.
func (r *Repository) Check(ctx context.Context, id string) (missing, err error) {
	c, err := r.scanWithCopies(ctx)
	if err != nil {
		return nil, err
	}
	chain, err := c.chain(id)
	for _, m := range chain {
		missing = cmp.Or(missing, c.missing(m))
	}
	return missing, err
}

func (r *Repository) newReader(chain []*manifest, identities []age.Identity) (rd *Reader, err error) {
	last := chain[len(chain)-1]
	rd = &Reader{repo: r, identities: identities, header: last.Header, root: last.Header.Root}
	rd.header.From, rd.header.Backup = stream.Snapshot{}, last.Backup.ID
	rd.index, err = newIndex()
	return rd, err
}

// numbering identifies the positions that [Reader.Send] gives to its records.
func numbering(chain []*manifest, p string) string {
	sum := sha256.New()
	fmt.Fprintf(sum, "%q", path.Clean("/"+p))
	for _, m := range chain {
		for _, s := range m.Segments {
			sum.Write([]byte(s.Sum))
		}
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

// ErrNoBackup means that a job has no complete backup in a store.
var ErrNoBackup = cmderr.Hintf(ashlar.E("read backup", ashlar.NotExist, "", errors.New("the store has no complete backup of this job")),
	"check the name of the job with `ashlar backup list STORE`")

// defaultBackup returns the ID of the newest backup. It never passes over one that may be newer.
func (c *catalog) defaultBackup() (string, error) {
	err := c.tolerateRefusals()
	id, damage := c.newestID()
	switch err = cmp.Or(err, damage); {
	case err != nil && id != "":
		return "", cmderr.Hintf(err, "to use the newest readable backup instead, add --backup %s", id)
	case err == nil && id == "":
		return "", ErrNoBackup
	case err == nil && c.isShared():
		return "", cmderr.Hintf(ashlar.E("read backup", ashlar.Conflict, c.repo.job, errors.New("several sources write backups under this job name in turn, so the newest one may be of another cluster")),
			"choose one from `ashlar backup list` with --backup, or omit the store to use this cluster's job")
	}
	return id, err
}

// isShared reports whether the caller has not named its source, and another source has written between two backups of the newest one.
func (c *catalog) isShared() bool {
	if c.repo.source != "" || len(c.repo.expected) > 0 || len(c.ordered) == 0 {
		return false
	}
	source := c.ordered[len(c.ordered)-1].Backup.Source
	first := slices.IndexFunc(c.ordered, func(m *manifest) bool { return m.Backup.Source == source })
	return slices.ContainsFunc(c.ordered[first:], func(m *manifest) bool { return m.Backup.Source != source })
}

// suggestEarlier adds the next step to damage that prevents every restore from a backup.
func (c *catalog) suggestEarlier(err error, id string) error {
	d, ok := errors.AsType[*Damage](err)
	if !ok || c.manifests[id] == nil {
		return err
	}
	first := cmp.Or(c.manifests[d.Backup], c.manifests[id]) // that is known to be unusable
	for _, m := range slices.Backward(c.ordered[:slices.Index(c.ordered, first)]) {
		if _, whole := c.extensible(m, m.Backup.Recipients); whole && m.Backup.Source == first.Backup.Source {
			return cmderr.Hintf(err, "no file of backup %s can be restored without this object; to restore the newest backup before the damage, use --backup %s", id, m.Backup.ID)
		}
	}
	return cmderr.Hintf(err, "the store has no intact earlier backup of this source; copy the object back from another copy of the store")
}

// Close deletes the temporary directory.
func (rd *Reader) Close() error { return rd.index.close() }

func (rd *Reader) Header() stream.Header { return rd.header }

// choose limits the stream to a path.
func (rd *Reader) choose(p string) error {
	entries, err := rd.lookup(p)
	if err != nil || len(entries) == 0 {
		return err
	}
	dir := ""
	rd.header.Ancestors = map[string]*stream.Record{}
	for _, e := range entries {
		if e.Type != ashlar.TypeDir {
			rd.only, rd.header.File = e, e.Name
			break
		}
		n, err := rd.file(e.Inode)
		if err != nil {
			return err
		}
		all := &n.attributes[0].Record
		for _, more := range n.attributes[1:] {
			all.Xattrs = append(all.Xattrs, more.Xattrs...)
		}
		rd.header.Root, dir = e.Inode, path.Join(dir, e.Name)
		rd.header.Ancestors[dir] = all
	}
	rd.header.Path = dir
	rd.header.Source += ":" + path.Clean("/"+p) // a part is no base for an incremental stream of the whole
	return nil
}

// lookup returns the entry of each component of a path. It follows no symbolic links.
func (rd *Reader) lookup(p string) (entries []*item, err error) {
	if p = path.Clean("/" + p); p == "/" {
		return nil, nil
	}
	dir, errFound := rd.root, errors.New("found")
	for name := range strings.SplitSeq(p[1:], "/") {
		err := rd.index.entries(dir, func(e *item) error {
			if e.Name != name {
				return nil
			}
			entries, dir = append(entries, e), e.Inode
			return errFound
		})
		if !errors.Is(err, errFound) {
			return nil, cmp.Or(err, rd.errNoPath(p))
		}
	}
	return entries, nil
}

func (rd *Reader) errNoPath(p string) error {
	err := ashlar.E("read backup", ashlar.NotExist, p, fmt.Errorf("backup %s does not contain this path", rd.header.Backup))
	if volume, rest, ok := strings.Cut(p[1:], ":"); ok && !strings.Contains(volume, "/") {
		return cmderr.Hintf(err, "give a path without the volume, such as /%s", strings.TrimLeft(rest, "/"))
	}
	if rd.omitted > 0 {
		return cmderr.Hintf(err, "it has %d old versions or unmapped objects there; `ashlar backup ls` with this --path shows the paths of their files, and --versions restores all", rd.omitted)
	}
	return cmderr.Hintf(err, "to search all backups for the name, use `ashlar backup find`")
}

// file returns an inode that has a name.
func (rd *Reader) file(ino ashlar.Inode) (*inode, error) {
	n, err := rd.index.inode(ino)
	if err != nil {
		return nil, err
	}
	return n, n.check(ino, false)
}
