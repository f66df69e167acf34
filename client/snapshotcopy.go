package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inodeIn returns the number that an inode has in the snapshot, or live volume, of another inode.
func inodeIn(other, ino ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(other), uint64(ino))
}

// frozen calls f with a directory as it is in a temporary volume snapshot. If the cluster cannot take
// volume snapshots yet, f gets the live directory.
func (s *snapshot) frozen(dir *ashlar.Attr, f func(*ashlar.Attr) error) error {
	if wire.InSnapshot(dir.Inode) {
		return f(dir)
	}
	v := s.v
	taken, err := v.CreateSnapshot(SnapshotOptions{Temporary: true})
	if errors.Is(err, ashlar.Unsupported) {
		if s.notAtomic != nil {
			s.notAtomic(err)
		}
		return f(dir)
	} else if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), discardTime)
		defer cancel()
		_ = v.WithContext(ctx).DeleteSnapshot(taken) // otherwise it ends with the session
	}()
	a, err := v.fs.GetAttr(v.ctx, v.cred, inodeIn(taken.Root, dir.Inode))
	if err != nil {
		return err
	}
	return f(&a)
}

// frozenDir clones a directory of a volume snapshot. Nothing in the source can change, so a missing
// file is an error: the snapshot has been deleted.
func (s *snapshot) frozenDir(g *errgroup.Group, a *ashlar.Attr, src string, dst entry) error {
	into, existed, err := s.dirAt(a, src, dst)
	if err != nil {
		return err
	}
	return s.frozenEntries(g, a, src, into, existed)
}

// frozenEntries clones the entries of a directory of a volume snapshot into another directory.
// With overwrite, they replace the entries that have their names.
func (s *snapshot) frozenEntries(g *errgroup.Group, a *ashlar.Attr, src string, into ashlar.Inode, overwrite bool) error {
	v := s.v
	if _, err := v.fs.Lookup(v.ctx, v.cred, a.Inode, "."); err != nil { // checks that the caller may search it
		return pathError("snapshot", src, err)
	}
	entries, err := v.entries(a.Inode)
	if err != nil {
		return pathError("snapshot", src, err)
	}
	if overwrite {
		s.removeAbandoned(into)
	}
	for _, e := range entries {
		from, to := path.Join(src, e.Name), entry{into, e.Name}
		switch {
		case s.stopped() != nil:
			return s.stopped()
		case e.Inode == inodeIn(e.Inode, s.skip):
		case e.Type == ashlar.TypeDir:
			if err := s.frozenDir(g, &e.Attr, from, to); err != nil {
				return err
			}
		case overwrite:
			g.Go(func() error { return pathError("restore", from, s.replace(&e.Attr, from, to)) })
		default:
			g.Go(func() error { return pathError("snapshot", from, s.file(&e.Attr, from, to)) })
		}
	}
	s.made(src)
	return nil
}

// entries returns the entries of a directory with their attributes.
func (v *Volume) entries(dir ashlar.Inode) ([]*wire.DirEntry, error) {
	list, err := v.list(dir)
	all := make([]*wire.DirEntry, len(list))
	for n, d := range list {
		all[n] = &d.(*dirEntry).d
	}
	return all, err
}

// dirAt is emptyDir. If the clone may overwrite, it uses a directory that exists.
func (s *snapshot) dirAt(a *ashlar.Attr, src string, dst entry) (_ ashlar.Inode, existed bool, _ error) {
	made, err := s.emptyDir(a, src, dst)
	if !s.overwrite || !errors.Is(err, ashlar.Exist) {
		return made, false, err
	}
	live, err := s.v.fs.Lookup(s.v.ctx, s.v.cred, dst.dir, dst.name)
	if err == nil && live.Type != ashlar.TypeDir {
		err = ashlar.E("", ashlar.NotDir, "", errors.New("the snapshot has a directory of this name; rename or remove the file first"))
	}
	if err != nil {
		return 0, false, pathError("restore", src, err)
	}
	s.dirs = append(s.dirs, fromTo{src, *a, live.Inode})
	return live.Inode, true, nil
}

// replace is file for a name that may exist. The name has its old or its new file at all times.
func (s *snapshot) replace(a *ashlar.Attr, src string, dst entry) error {
	v := s.v
	live, err := v.fs.Lookup(v.ctx, v.cred, dst.dir, dst.name)
	switch {
	case errors.Is(err, ashlar.NotExist):
		return s.file(a, src, dst)
	case err != nil:
		return err
	case live.Type == ashlar.TypeDir:
		return ashlar.E("", ashlar.IsDir, "", errors.New("the snapshot has a file of this name; rename or remove the directory first"))
	case s.keeps(a, &live):
		s.made(src)
		return nil
	}
	hidden := entry{dst.dir, s.tempPrefix + newTag()}
	if err = s.file(a, src, hidden); err == nil {
		_, _, err = v.fs.Rename(v.ctx, v.cred, &wire.Rename{OldParent: hidden.dir, OldName: hidden.name, NewParent: dst.dir, NewName: dst.name})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), discardTime)
		defer cancel()
		return errors.Join(err, v.WithContext(ctx).removeTree(hidden, path.Join(path.Dir(src), hidden.name)))
	}
	if live.Nlink > 1 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unlinked[live.Inode] = src
	}
	return nil
}

// claimTempNames returns a prefix for the temporary names of a restore. A named lock shows that the
// restore is running, until release is called or the session ends. If the lock is not available, it
// returns snapshotPrefix, which removeAbandoned ignores.
func (v *Volume) claimTempNames() (prefix string, release func()) {
	prefix = restorePrefix + newTag() + "-"
	if release = v.tryTempLock(prefix); release == nil {
		return snapshotPrefix, func() {}
	}
	return prefix, release
}

// withTempNames calls restore with temporary names that a later restore can remove if this one is killed.
func (s *snapshot) withTempNames(restore func() error) error {
	prefix, release := s.v.claimTempNames()
	s.tempPrefix, s.claimed = prefix, map[string][]entry{}
	err := restore()
	if release(); err == nil { // two restores must not wait for each other
		s.removeClaimed()
	}
	return err
}

// tryTempLock acquires the lock of the temporary names with a prefix, or returns nil.
func (v *Volume) tryTempLock(prefix string) (release func()) {
	l, _ := v.c.TryLock(v.ctx, v.Name()+":"+prefix, EX) // a restore works without the lock
	if l == nil {
		return nil
	}
	return func() {
		v, end := v.forCleanup()
		defer end()
		_ = l.Unlock(v.ctx) // otherwise it ends with the session
	}
}

// removeAbandoned removes the temporary files and trees of ended restores from a directory, as far as the caller may.
func (s *snapshot) removeAbandoned(dir ashlar.Inode) {
	v := s.v
	entries, _ := v.entries(dir) // a restore needs no permission to list its destination
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, restorePrefix) {
			continue
		}
		prefix := e.Name[:strings.LastIndex(e.Name, "-")+1]
		if release := v.tryTempLock(prefix); release != nil {
			v.removeTemp(entry{dir, e.Name}, prefix)
			release()
		} else {
			s.claimed[prefix] = append(s.claimed[prefix], entry{dir, e.Name})
		}
	}
}

// removeTemp removes a temporary file or tree of another restore. The caller holds the lock of prefix.
//
// A restore that has lost its lock may still be running. The rename keeps it from moving a partly
// removed tree to its destination.
func (v *Volume) removeTemp(e entry, prefix string) {
	if taken := (entry{e.dir, prefix + newTag()}); v.move(e, taken) == nil {
		_ = v.removeTree(taken, taken.name) // otherwise SnapshotLeftovers finds it
	}
}

// removeClaimed removes the files that removeAbandoned had to leave, if their locks become free soon.
func (s *snapshot) removeClaimed() {
	v := s.v
	for prefix, names := range s.claimed {
		ctx, cancel := context.WithTimeout(v.ctx, abandonTime)
		l, err := v.c.Lock(ctx, v.Name()+":"+prefix, EX)
		if cancel(); err != nil {
			continue
		}
		for _, e := range names {
			v.removeTemp(e, prefix)
		}
		_ = l.Unlock(v.ctx) // otherwise it ends with the session
	}
}

// keeps reports whether a live file is the unchanged file of the snapshot, and so stays in place.
func (s *snapshot) keeps(a, live *ashlar.Attr) bool {
	if live.Inode != inodeIn(live.Inode, a.Inode) {
		return false
	}
	unchanged := live.Ctime == a.Ctime && live.Version == a.Version
	if a.Nlink == 1 {
		return unchanged
	}
	// All names of the file get the same answer, although linking a missing name changes its ctime.
	l := s.linkedOf(a.Inode)
	if unchanged {
		l.once.Do(func() {
			l.inode = live.Inode
			l.kept.Store(true)
		})
	}
	return l.kept.Load()
}

// reportSplit reports the files that have lost a hard link. The restore has put the path src at dst.
func (s *snapshot) reportSplit(src, dst string, o RestoreOptions) {
	restored := func(name string) string {
		if src != "." {
			name = strings.TrimPrefix(name, src)
		}
		return path.Join(dst, name)
	}
	if o.QuotaSplit != nil {
		for _, name := range s.separated {
			o.QuotaSplit(restored(name))
		}
	}
	if o.LinkSplit == nil {
		return
	}
	v, end := s.v.forCleanup()
	defer end()
	for ino, name := range s.unlinked {
		if e, err := v.fs.Entry(v.ctx, v.cred, ino); isGone(err) || err == nil && e.Attr.Nlink == 0 {
			continue
		}
		o.LinkSplit(restored(name))
	}
}

// removeOtherXattrs removes the extended attributes that are not in a list, as far as the caller may.
func (v *Volume) removeOtherXattrs(ino ashlar.Inode, keep []string) error {
	names, err := v.fs.ListXattr(v.ctx, v.cred, ino)
	for _, name := range names {
		if err == nil && !slices.Contains(keep, name) {
			err = unlessRefused(v.fs.RemoveXattr(v.ctx, v.cred, ino, name))
		}
	}
	return err
}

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
func (v *Volume) RestoreFrom(from VolumeSnapshot, name string, o RestoreOptions) error {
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
		err = refuse(ashlar.Exist)
	} else if err == nil || needsParents {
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
	s := v.newSnapshot(o.Restored)
	s.overwrite = true
	defer s.reportSplit(name, dst, o)
	if home, err := past.find(v.ctx, path.Join(name, SnapshotsDir), false); err == nil && live.attr.Inode == v.root {
		s.skip = home.Inode
	}
	switch {
	case a.Type != ashlar.TypeDir:
		return pathError("restore", dst, s.withTempNames(func() error {
			s.removeAbandoned(live.parent)
			return s.inParallel(func(*errgroup.Group) error { return s.replace(&a, name, entry{live.parent, cmp.Or(live.base, ".")}) })
		}))
	case live.attr.Type != ashlar.TypeDir:
		return pathError("restore", dst, refuse(ashlar.NotDir))
	}
	s.dirs = append(s.dirs, fromTo{name, a, live.attr.Inode})
	return s.finishAfter(s.withTempNames(func() error {
		return s.inParallel(func(g *errgroup.Group) error { return s.frozenEntries(g, &a, name, live.attr.Inode, true) })
	}))
}

// restoreNew restores a file or tree to a path that does not exist. Only a tree needs a temporary name.
func (v *Volume) restoreNew(a *ashlar.Attr, src, dst string, restored func(string)) error {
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
func (v *Volume) restoreWithParents(past *Volume, a *ashlar.Attr, src, dst string, restored func(string)) error {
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
