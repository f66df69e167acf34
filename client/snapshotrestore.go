package client

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RestoreOptions are the options of [Volume.RestoreFrom].
type RestoreOptions struct {
	// To is the path of the restored file or tree. By default, it is the original path.
	To string
	// MakeParents creates the missing parent directories of To. They get the attributes of the
	// original parent directories.
	MakeParents bool
	// Overwrite allows the destination to exist. Its files are replaced one by one with those of
	// the snapshot. Files that the snapshot does not have are kept, except for the temporary files
	// of interrupted restores.
	Overwrite bool
	// WidenAccess lets Overwrite restore an owner, group, mode or ACL that gives a user more access than the
	// live file or directory does. Without it, such a restore fails with a [WideningError] and changes nothing.
	WidenAccess bool
	// Restored, if set, is called with the name of each file and directory, from several goroutines.
	Restored func(name string)
	// LinkSplit, if set, is called with the path of each replaced file that had a hard link which was not
	// restored. That link keeps the newer contents, and is a separate file from then on.
	LinkSplit func(name string)
	// QuotaSplit, if set, is called with the path of each file that was restored as a separate file,
	// because its other hard links are under another quota.
	QuotaSplit func(name string)
}

// RestoreFrom clones a file or a directory tree out of a snapshot. It copies no data, and keeps
// owners, modes, times, extended attributes and hard links as far as the caller may set them.
//
// A destination that did not exist appears only when it is complete. If it is the original path, its
// missing parent directories are restored too, without their other contents. A destination in
// [SnapshotsDir] fails with [ashlar.ReadOnly].
//
// Without To, the restore fails with [ashlar.Conflict] if the original path now leads through a
// symbolic link that is new or has another target.
//
// In an S3 bucket, objects get their ETags and metadata back, and a replaced object becomes an old
// version if the bucket has versioning. An administrator also gets the unmapped objects below the path back.
// If they cannot return, because of To or because their bucket was removed, the restore fails with
// [ashlar.Unsupported] after it has restored all files.
func (v *Volume) RestoreFrom(from VolumeSnapshot, name string, o RestoreOptions) error {
	var buckets wire.BoolReply
	if err := v.c.do(v.ctx, &wire.HasBuckets{Volume: v.fs.Volume().ID}, &buckets); err != nil {
		return pathError("restore", name, err)
	}
	saved, _, err := state.SavedBuckets(v.ctx, v.c.do, v.fs.Volume().ID, from.ID)
	if unlessRefused(err) != nil {
		return pathError("restore", name, err)
	}
	r := restore{v, buckets.Yes, saved}
	if err := r.files(from, name, o); err != nil || len(saved) == 0 {
		return err
	}
	return r.unmappedObjects(from, name, o)
}

// restore is one call of RestoreFrom.
type restore struct {
	*Volume
	buckets bool               // the volume has S3 buckets
	saved   []wire.SavedBucket // the buckets of the snapshot
}

func (v restore) newSnapshot(made func(string)) *snapshot {
	s := v.Volume.newSnapshot(made)
	s.restoresObjects = v.buckets
	return s
}

// files restores the files and directories.
func (v restore) files(from VolumeSnapshot, name string, o RestoreOptions) error {
	past, dst := v.InSnapshot(from), cmp.Or(o.To, name)
	a, err := past.find(v.ctx, name, false)
	if err != nil {
		return pathError("restore", from.String()+":"+path.Join("/", name), err)
	}
	if err := v.checkOutsideSnapshotsDir(dst); err != nil {
		return pathError("restore", dst, err)
	}
	var live place
	if o.To == "" {
		live, err = v.resolveOriginal(past, name)
	} else {
		live, err = v.resolve(v.ctx, dst, false)
	}
	needsParents := errors.Is(err, ashlar.NotExist) && (dst == name || o.MakeParents)
	if err == nil && live.exists && !o.Overwrite {
		return pathError("restore", dst, refuse(ashlar.Exist))
	} else if err == nil || needsParents {
		err = v.checkAccess(from, &a, name, live, o)
	}
	if err == nil {
		err = state.ReportRestore(v.ctx, v.c.do, wire.ReportRestore{Source: from.String() + ":" + path.Join("/", name), Target: v.Name() + ":" + path.Join("/", dst)})
	}
	switch {
	case err != nil:
		return pathError("restore", dst, err)
	case needsParents:
		return v.restoreWithParents(past, &a, name, dst, o.Restored)
	case !live.exists:
		return v.restoreNew(&a, name, dst, o.Restored)
	}
	s := v.newOverwrite(from, name, live, o)
	defer s.reportSplit(o)
	if err := s.overwriteAt(&a, name, live); err != nil {
		return pathError("restore", dst, err)
	}
	return pathError("restore", dst, s.wideningError(true))
}

// newOverwrite returns the state for the restore of a path over the live place.
func (v restore) newOverwrite(from VolumeSnapshot, name string, live place, o RestoreOptions) *snapshot {
	s := v.newSnapshot(o.Restored)
	s.overwrite, s.mayWiden = true, o.WidenAccess
	s.destination = func(src string) string {
		if name != "." {
			src = strings.TrimPrefix(src, name)
		}
		return path.Join(cmp.Or(o.To, name), src)
	}
	if live.attr.Inode == v.root {
		if home, err := v.InSnapshot(from).find(v.ctx, path.Join(name, SnapshotsDir), false); err == nil {
			s.skip = home.Inode
		}
	}
	return s
}

// checkAccess fails with a WideningError before a restore changes anything. It reads each directory that
// both the snapshot and the destination have.
func (v restore) checkAccess(from VolumeSnapshot, a *ashlar.Attr, name string, live place, o RestoreOptions) error {
	if !o.Overwrite || o.WidenAccess {
		return nil
	}
	s := v.newOverwrite(from, name, live, o)
	err := s.inParallel(func(g *errgroup.Group) error {
		if live.exists {
			if err := s.compareTree(g, a, &live.attr, name); err != nil {
				return err
			}
		}
		_, err := v.eachUnmapped(s, from, name, o, func(u unmapped) { g.Go(func() error { return s.compareUnmapped(u) }) })
		return err
	})
	return cmp.Or(err, s.wideningError(false))
}

// overwriteAt restores a file or tree over an existing file or tree.
func (s *snapshot) overwriteAt(a *ashlar.Attr, src string, live place) error {
	switch {
	case a.Type != ashlar.TypeDir:
		return s.withTempNames(func() error {
			s.removeAbandoned(live.parent)
			return s.inParallel(func(*errgroup.Group) error { return s.replace(a, src, entry{live.parent, cmp.Or(live.base, ".")}) })
		})
	case live.attr.Type != ashlar.TypeDir:
		return refuse(ashlar.NotDir)
	}
	return s.finishAfter(s.withTempNames(func() error {
		return s.inParallel(func(g *errgroup.Group) error {
			now, err := s.v.fs.GetAttr(s.v.ctx, s.v.cred, live.attr.Inode) // checkAccess may have taken long
			if err != nil {
				return err
			}
			return s.overwriteDir(g, a, &now, src)
		})
	}))
}

// restoreNew restores a file or tree to a path that does not exist. Only a tree needs a temporary name.
func (v restore) restoreNew(a *ashlar.Attr, src, dst string, restored func(string)) error {
	s := v.newSnapshot(restored)
	if a.Type != ashlar.TypeDir {
		return s.cloneAs(a, src, dst)
	}
	dir, _, err := v.parent(v.ctx, dst)
	if err != nil {
		return pathError("restore", dst, err)
	}
	return s.withTempNames(func() error {
		s.removeAbandoned(dir)
		return s.cloneAs(a, src, dst)
	})
}

// resolveOriginal resolves a path of a snapshot in the live volume. It follows only the symbolic links
// that the snapshot has too. Any other link would lead the restore to unrelated files.
func (v *Volume) resolveOriginal(past *Volume, name string) (place, error) {
	return v.resolveChecked(v.ctx, name, false, func(link string, a *ashlar.Attr) error {
		target, err := v.fs.Readlink(v.ctx, v.cred, a.Inode)
		if err != nil {
			return err
		}
		was, err := past.find(v.ctx, link, false)
		if err == nil && was.Type == ashlar.TypeSymlink {
			if old, err := past.fs.Readlink(v.ctx, v.cred, was.Inode); err != nil || old == target {
				return err
			}
		} else if err != nil && !errors.Is(err, ashlar.NotExist) && !errors.Is(err, ashlar.NotDir) {
			return err
		}
		return ashlar.E("", ashlar.Conflict, "", fmt.Errorf("%s is now a symbolic link to %s, and the snapshot does not have that link",
			ashlar.Printable("/"+link), ashlar.Printable(target)))
	})
}

// checkOutsideSnapshotsDir refuses a path that is SnapshotsDir or leads into it, even through a symbolic link.
func (v *Volume) checkOutsideSnapshotsDir(name string) error {
	home, err := v.fs.Lookup(v.ctx, v.cred, v.root, SnapshotsDir)
	if err != nil {
		return unlessGone(err)
	}
	p, err := v.resolve(v.ctx, name, false)
	for ; errors.Is(err, ashlar.NotExist) && name != "."; p, err = v.resolve(v.ctx, name, false) {
		name = path.Dir(name)
	}
	for ino, dir := p.attr.Inode, p.parent; err == nil; {
		if ino == home.Inode {
			return ashlar.E("", ashlar.ReadOnly, "", errors.New("/"+SnapshotsDir+" is reserved for snapshots; restore to a path outside it"))
		}
		if dir == 0 || dir == v.root {
			break
		}
		var up ashlar.Attr
		up, err = v.fs.Lookup(v.ctx, v.cred, dir, "..")
		ino, dir = dir, up.Inode
	}
	return err
}

// finishAfter calls finish even if the restore has failed or was canceled. The new directories would
// otherwise stay closed to their owners.
func (s *snapshot) finishAfter(err error) error {
	v, end := s.v.forCleanup()
	defer end()
	defer func(outer *Volume) { s.v = outer }(s.v)
	s.v = v
	return cmp.Or(err, s.finish())
}

// restoreWithParents restores a file or tree whose parent directory is missing.
func (v restore) restoreWithParents(past *Volume, a *ashlar.Attr, src, dst string, restored func(string)) error {
	s := v.newSnapshot(nil)
	var makeDir func(original, name string) error
	makeDir = func(original, name string) error {
		if _, err := v.find(v.ctx, name, false); !errors.Is(err, ashlar.NotExist) {
			return pathError("restore", name, err)
		}
		if err := makeDir(path.Dir(original), path.Dir(name)); err != nil {
			return err
		}
		was, err := past.find(v.ctx, original, true)
		if err != nil {
			return pathError("restore", name, err)
		}
		dir, base, err := v.parent(v.ctx, name)
		if err != nil {
			return pathError("restore", name, err)
		}
		_, err = s.emptyDir(&was, name, entry{dir, base})
		return err
	}
	err := makeDir(path.Dir(src), path.Dir(dst))
	if err == nil {
		err = v.restoreNew(a, src, dst, restored)
	}
	return s.finishAfter(err)
}
