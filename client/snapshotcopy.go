package client

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inodeIn returns the number that an inode has in the snapshot, or live volume, of another inode.
func inodeIn(other, ino ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(other), uint64(ino))
}

// frozen calls f with a directory as it is in a temporary volume snapshot.
func (s *snapshot) frozen(dir *ashlar.Attr, f func(*ashlar.Attr) error) error {
	if wire.InSnapshot(dir.Inode) {
		return f(dir)
	}
	v := s.v
	taken, err := v.CreateSnapshot(SnapshotOptions{Temporary: true})
	if err != nil {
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
	made, err := s.emptyDir(a, src, dst)
	if err == nil {
		return s.frozenEntries(g, a, src, made, false)
	} else if !s.overwrite || !errors.Is(err, ashlar.Exist) {
		return err
	}
	live, err := s.v.fs.Lookup(s.v.ctx, s.v.cred, dst.dir, dst.name)
	if err == nil && live.Type != ashlar.TypeDir {
		err = ashlar.E("", ashlar.NotDir, "", errors.New("the snapshot has a directory of this name; rename or remove the file first"))
	}
	if err != nil {
		return pathError("restore", src, err)
	}
	return s.overwriteDir(g, a, &live, src)
}

// overwriteDir restores a directory of a volume snapshot into a live directory.
func (s *snapshot) overwriteDir(g *errgroup.Group, a, live *ashlar.Attr, src string) error {
	if usable, err := s.reuseDir(a, live, src); !usable {
		return err
	}
	return s.frozenEntries(g, a, src, live.Inode, true)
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
	if refused, err := s.compare(a, &live, src); refused || err != nil {
		return err
	}
	hidden := entry{dst.dir, s.tempPrefix + newTag()}
	if err := s.fileThen(a, src, hidden, func() error { return s.moveOver(a, hidden, dst.name) }); err != nil {
		return err
	}
	if live.Nlink > 1 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unlinked[live.Inode] = src
	}
	return nil
}

// fileThen is file for a temporary name, which move then takes away. It removes the name after a failure.
func (s *snapshot) fileThen(a *ashlar.Attr, src string, hidden entry, move func() error) error {
	err := s.file(a, src, hidden)
	if err == nil {
		err = move()
	}
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.v.ctx), discardTime)
	defer cancel()
	return errors.Join(err, s.v.WithContext(ctx).removeTree(hidden, path.Join(path.Dir(src), hidden.name)))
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

// isUnchanged reports whether a live file is a file of a snapshot, with the same data and attributes.
func isUnchanged(a, live *ashlar.Attr) bool {
	return live.Inode == inodeIn(live.Inode, a.Inode) && live.Ctime == a.Ctime && live.Version == a.Version
}

// keeps reports whether a live file is the unchanged file of the snapshot, and so stays in place.
func (s *snapshot) keeps(a, live *ashlar.Attr) bool {
	if live.Inode != inodeIn(live.Inode, a.Inode) {
		return false
	}
	unchanged := isUnchanged(a, live)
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

// reportSplit reports the files that have lost a hard link.
func (s *snapshot) reportSplit(o RestoreOptions) {
	if o.QuotaSplit != nil {
		for _, name := range s.separated {
			o.QuotaSplit(s.destination(name))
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
		o.LinkSplit(s.destination(name))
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
