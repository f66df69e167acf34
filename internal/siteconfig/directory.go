package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errPathNotUTF8 refuses an item whose record stores its path as JSON text.
var errPathNotUTF8 = errors.New("the path of this item must be valid UTF-8; rename the directory")

// directory is a clean, absolute path in a volume. A user can rename a directory with a quota, a pool or
// a bucket to any bytes. This file therefore avoids client.Volume, which accepts only UTF-8.
type directory struct{ volume, path string }

func (d directory) String() string { return ashlar.Printable(d.volume + ":" + d.path) }

// lineage returns the root, the other ancestors and the directory itself, in this order.
func (d directory) lineage() []directory {
	if d.path == "/" {
		return []directory{d}
	}
	return append(directory{d.volume, path.Dir(d.path)}.lineage(), d)
}

func (d directory) checkOutsideSnapshots() error {
	if strings.HasPrefix(d.path, "/"+wire.SnapshotsDir+"/") {
		return errors.New("/" + wire.SnapshotsDir + " is reserved for snapshots; choose a path outside it")
	}
	return nil
}

// location is the result of resolving a directory.
type location struct {
	fs      *file.FS     // nil if the volume does not exist yet
	inode   ashlar.Inode // of the last existing directory on the path
	missing []directory  // the rest of the path
}

// locate resolves a directory as root. It fails if the path leads through a file or a symbolic link,
// which any user could have pointed to another user's files.
func (c *cluster) locate(ctx context.Context, dir directory, create bool) (location, error) {
	fs, err := plumbing.OpenFS(ctx, c.client, dir.volume, nil)
	if err != nil {
		return location{}, err
	}
	at := location{fs, fs.Root(), dir.lineage()[1:]}
	for _, next := range at.missing {
		name := path.Base(next.path)
		a, err := fs.Lookup(ctx, ashlar.Cred{}, at.inode, name)
		if errors.Is(err, ashlar.NotExist) {
			if !create {
				break
			}
			a, err = makeDirectory(ctx, fs, at.inode, name, c.newBuckets[next], c.newTeams[next])
			if errors.Is(err, ashlar.Exist) { // another client was faster
				a, err = fs.Lookup(ctx, ashlar.Cred{}, at.inode, name)
			}
		}
		if err != nil {
			return at, fmt.Errorf("%s: %w", next, err)
		}
		if a.Type != ashlar.TypeDir {
			return at, fmt.Errorf("%s is a file or a symbolic link, not a directory", next)
		}
		at.inode, at.missing = a.Inode, at.missing[1:]
	}
	return at, nil
}

// makeDirectory creates a directory for root. The directory of a new bucket is private, as if the bucket had created it.
// So is the directory of a team, which another item may need before the share.
func makeDirectory(ctx context.Context, fs *file.FS, parent ashlar.Inode, name string, forBucket, forTeam bool) (ashlar.Attr, error) {
	const mode = 0o755
	root, m := ashlar.Cred{}, &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: mode, Exclusive: true}
	if forBucket || forTeam {
		m.Mode = 0o700
	}
	a, err := fs.Make(ctx, root, m)
	if err != nil || !forBucket {
		return a, err
	}
	overS3 := acl.FromMode(mode)
	if a.Flags&ashlar.HasDefaultACL != 0 {
		value, err := fs.GetXattr(ctx, root, a.Inode, acl.Default)
		inherited, parseErr := acl.Parse(value)
		if err = cmp.Or(err, parseErr, fs.RemoveXattr(ctx, root, a.Inode, acl.Access)); err != nil {
			return a, err
		}
		overS3 = inherited.WithMode(mode & inherited.Mode())
	}
	return a, cmp.Or(fs.SetXattr(ctx, root, a.Inode, wire.BucketACLXattr, overS3.Encode(), 0), fs.Sync(ctx))
}

func (c *cluster) makeDirectories(ctx context.Context, all []directory) error {
	for _, dir := range all {
		if _, err := c.locate(ctx, dir, true); err != nil {
			return err
		}
	}
	return nil
}

// changeDirectory sends a request about an existing directory.
func (c *cluster) changeDirectory(ctx context.Context, dir directory, request func(ashlar.Inode) wire.Message) error {
	at, err := c.locate(ctx, dir, false)
	if err != nil {
		return err
	}
	if len(at.missing) > 0 {
		return fmt.Errorf("%s: %w", dir, ashlar.NotExist)
	}
	return at.fs.Do(ctx, ashlar.Cred{}, request(at.inode), &wire.Empty{})
}

// findDirectory is like locate, but also accepts a volume that the file creates.
func (r *review) findDirectory(ctx context.Context, dir directory) (location, error) {
	if len(dir.path)-1 > ashlar.PathMax || strings.ContainsRune(dir.path, 0) ||
		slices.ContainsFunc(strings.Split(dir.path, "/"), func(name string) bool { return len(name) > ashlar.NameMax }) {
		return location{}, errors.New("the path contains a null byte, or the path or one of its names is too long")
	}
	if err := r.needVolume(dir.volume); err != nil || r.live.volumeStatus(dir.volume) == nil {
		return location{missing: dir.lineage()[1:]}, err
	}
	return r.live.locate(ctx, dir, false)
}

// claimDirectory fails unless a directory exists or can be created.
func (r *review) claimDirectory(ctx context.Context, dir directory) (exists bool, _ error) {
	at, err := r.findDirectory(ctx, dir)
	if err != nil || len(at.missing) == 0 {
		return err == nil, err
	}
	if err := dir.checkOutsideSnapshots(); err != nil {
		return false, fmt.Errorf("%s does not exist, and %w", dir, err)
	}
	return false, r.claimInodes(ctx, dir, at.missing)
}

// needDirectory makes the change create a directory if it is missing.
func (r *review) needDirectory(ctx context.Context, volume, name string) error {
	dir := directory{volume, rooted(name)}
	exists, err := r.claimDirectory(ctx, dir)
	if err == nil && !exists {
		r.directories = append(r.directories, dir)
		r.change.Notes = append(r.change.Notes, "a missing directory is created for root")
	}
	return err
}

// hasFiles reports whether a directory exists and is not empty.
func (r *review) hasFiles(ctx context.Context, dir directory) (bool, error) {
	at, err := r.findDirectory(ctx, dir)
	if err != nil || at.fs == nil || len(at.missing) > 0 {
		return false, err
	}
	list, err := at.fs.Readdir(ctx, ashlar.Cred{}, &wire.Readdir{Inode: at.inode, Limit: 2})
	if err != nil {
		return false, err
	}
	for i := range list.Entries {
		if hidden, err := at.fs.Unlisted(ctx, at.inode, &list.Entries[i]); err != nil || !hidden {
			return true, err
		}
	}
	return !list.EOF, nil
}
