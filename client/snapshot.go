package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// snapshotPrefix begins the name of a tree that is being made.
	snapshotPrefix = wire.CloneTempPrefix
	// restorePrefix begins the temporary names of a restore: a new tree, or a file that is about to replace another.
	restorePrefix = snapshotPrefix + "restore-"
	// snapshotsAtOnce is how many names of a tree are made at a time.
	snapshotsAtOnce = 32
	// discardTime is how long a canceled snapshot or restore may take to clean up.
	discardTime = 5 * time.Second
	// abandonTime is how long a restore waits for the session of a killed restore to expire.
	abandonTime = 20 * time.Second
)

// Snapshot creates dst as a copy-on-write snapshot of the file or directory tree src. It copies no
// data. The path dst must not exist. The snapshot is on stable storage when Snapshot returns.
//
// The whole tree is captured at a single point in time: it is cloned out of a temporary volume
// snapshot.
//
// A tree is built under a hidden name next to dst and renamed at the end, so dst is never
// incomplete. A call that fails or is canceled removes the hidden tree. If the process dies or the
// cluster is unreachable, the tree remains, and [Volume.SnapshotLeftovers] finds it.
//
// If made is not nil, it is called with the name of each created file, from several goroutines.
func (v *Volume) Snapshot(src, dst string, made func(name string)) error {
	a, err := v.find(v.ctx, src, false)
	if err != nil {
		return pathError("snapshot", src, err)
	}
	return v.newSnapshot(made).cloneAs(&a, src, dst)
}

// cloneAs is Snapshot for a source that has been looked up.
func (s *snapshot) cloneAs(a *ashlar.Attr, src, dst string) error {
	v := s.v
	dir, base, err := v.parent(v.ctx, dst)
	if err != nil {
		return pathError("snapshot", dst, err)
	}
	to := entry{dir, base}
	if a.Type != ashlar.TypeDir {
		_, err := s.leaf(a, src, to)
		return pathError("snapshot", dst, err)
	}
	if _, err := v.find(v.ctx, dst, false); err == nil {
		return pathError("snapshot", dst, refuse(ashlar.Exist))
	}
	hidden := entry{dir, s.tempPrefix + newTag()}
	if err = s.tree(a, src, hidden); err == nil {
		err = pathError("snapshot", dst, v.move(hidden, to))
	}
	if err != nil {
		err = errors.Join(err, s.discard(hidden, path.Join(path.Dir(dst), hidden.name)))
	}
	return err
}

// forCleanup returns the volume with a context that lasts discardTime longer than its own.
func (v *Volume) forCleanup() (_ *Volume, end func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(v.ctx))
	stop := context.AfterFunc(v.ctx, func() { time.AfterFunc(discardTime, cancel) })
	return v.WithContext(ctx), func() {
		stop()
		cancel()
	}
}

// discard removes an incomplete tree, even if the snapshot is canceled.
func (s *snapshot) discard(tree entry, name string) (err error) {
	v, end := s.v.forCleanup()
	defer end()
	for _, d := range s.dirs[len(s.dirs)-s.finished:] { // their final modes may forbid removals
		_, _ = v.fs.SetAttr(v.ctx, v.cred, &wire.SetAttr{Inode: d.dst, Valid: wire.SetMode, Mode: 0o700}) // the removal reports a failure
	}
	// A request that was abandoned after the failure can still add a name.
	for range state.ChangeTries {
		if err = v.removeTree(tree, name); !errors.Is(err, ashlar.NotEmpty) {
			break
		}
	}
	return err
}

// SnapshotLeftovers returns the hidden names of incomplete tree snapshots in a directory. The list
// includes interrupted snapshots and snapshots that are still in progress. Use [Volume.RemoveAll]
// to delete them.
func (v *Volume) SnapshotLeftovers(dir string) (names []string, err error) {
	all, err := v.ReadDir(dir)
	for _, d := range all {
		if strings.HasPrefix(d.Name(), snapshotPrefix) {
			names = append(names, path.Join(dir, d.Name()))
		}
	}
	return names, err
}

// SnapshotLeftoversBelow is [Volume.SnapshotLeftovers] for a whole tree, except for [SnapshotsDir].
// It also finds the temporary files of restores.
func (v *Volume) SnapshotLeftoversBelow(dir string) (names []string, err error) {
	all, err := v.ReadDir(dir)
	for _, d := range all {
		switch name := path.Join(dir, d.Name()); {
		case strings.HasPrefix(d.Name(), snapshotPrefix):
			names = append(names, name)
		case d.IsDir() && name != SnapshotsDir:
			below, err := v.SnapshotLeftoversBelow(name)
			if names = append(names, below...); unlessGone(err) != nil {
				return names, err
			}
		}
	}
	return names, err
}

// newTag returns a word that nobody else has.
func newTag() string {
	var tag [8]byte
	rand.Read(tag[:]) // never fails
	return hex.EncodeToString(tag[:])
}

// entry is a name in a directory.
type entry struct {
	dir  ashlar.Inode
	name string
}

// move gives an entry a name that is free.
func (v *Volume) move(from, to entry) error {
	m := &wire.Rename{OldParent: from.dir, OldName: from.name, NewParent: to.dir, NewName: to.name, Flags: wire.RenameNoReplace}
	_, _, err := v.fs.Rename(v.ctx, v.cred, m)
	return err
}

func (v *Volume) makeDir(at entry, mode uint16) (ashlar.Attr, error) {
	return v.fs.Make(v.ctx, v.cred, &wire.Make{Parent: at.dir, Name: at.name, Type: ashlar.TypeDir, Mode: mode, Exclusive: true})
}

// snapshot is a tree being made. It goes by inodes, not paths: what is renamed meanwhile, or
// replaced by a symbolic link, does not lead it astray.
type snapshot struct {
	v    *Volume
	made func(string)
	skip ashlar.Inode // a directory of the source that is left out, or 0
	// overwrite lets a restore use existing directories, and replace the files in them.
	overwrite bool
	// mayWiden lets such a restore give users more access than the live files do.
	mayWiden bool
	// destination returns the live path that such a restore gives to a path of the snapshot.
	destination func(src string) string
	// restoresObjects gives the copies the S3 metadata of their originals.
	restoresObjects bool
	// tempPrefix begins the temporary names of files and trees.
	tempPrefix string
	// claimed has the temporary names of other restores whose locks were held, by prefix.
	claimed map[string][]entry
	// stopped returns an error once inParallel must start no more files.
	stopped func() error
	dirs    []fromTo
	// finished counts the directories at the end of dirs that may have their final attributes.
	finished int

	mu    sync.Mutex
	links map[ashlar.Inode]*linked // files with several names
	// unlinked has the files with several names that a restore has replaced, with one of the replaced names.
	unlinked map[ashlar.Inode]string
	// separated has the names that became separate files, because their hard links are under another quota.
	separated []string
	// widened has the live files that a restore has refused, because their permissions are narrower than in the snapshot.
	widened []WidenedFile
}

func (v *Volume) newSnapshot(made func(string)) *snapshot {
	if made == nil {
		made = func(string) {}
	}
	return &snapshot{v: v, made: made, tempPrefix: snapshotPrefix, links: map[ashlar.Inode]*linked{}, unlinked: map[ashlar.Inode]string{}}
}

type fromTo struct {
	src string
	a   ashlar.Attr
	dst ashlar.Inode
	// left is set if dst is a live directory. It has the permissions with which the restore began to fill dst.
	left *protection
}

// linked is what was made for the first name of a file with several.
type linked struct {
	once  sync.Once
	inode ashlar.Inode
	err   error
	kept  atomic.Bool // inode is the live file, which a restore has found unchanged

	mu     sync.Mutex
	others []ashlar.Inode // further clones, one for each other quota that has a name of the file
}

func (s *snapshot) linkedOf(src ashlar.Inode) *linked {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.links[src] == nil {
		s.links[src] = new(linked)
	}
	return s.links[src]
}

// tree clones a directory with everything below it, and calls finish.
func (s *snapshot) tree(a *ashlar.Attr, src string, dst entry) error {
	return s.frozen(a, func(a *ashlar.Attr) error {
		if err := s.inParallel(func(g *errgroup.Group) error { return s.frozenDir(g, a, src, dst) }); err != nil {
			return err
		}
		return s.finish()
	})
}

// inParallel calls walk with a group that clones files, and waits for them. The first failure cancels the rest.
// A restore that overwrites completes the files that it has begun, so that it leaves no temporary names.
func (s *snapshot) inParallel(walk func(*errgroup.Group) error) error {
	g, ctx := errgroup.WithContext(s.v.ctx)
	g.SetLimit(snapshotsAtOnce)
	outer := s.v
	s.v, s.stopped = outer.WithContext(ctx), ctx.Err
	if s.overwrite {
		var end func()
		s.v, end = s.v.forCleanup()
		defer end()
	}
	err := walk(g)
	err = cmp.Or(g.Wait(), err)
	s.v = outer
	return err
}

// finish gives directories their attributes. They come last, because making what is in them changes
// those, and the inner ones first: nobody gets in before.
func (s *snapshot) finish() error {
	for _, d := range slices.Backward(s.dirs) {
		s.finished++
		restricted, err := s.wasRestricted(&d)
		if restricted {
			continue
		} else if err == nil {
			err = s.attributes(&d.a, d.dst, true)
		}
		if err == nil {
			err = s.objectMetadata(&d.a, d.dst)
		}
		if err != nil {
			return pathError("snapshot", d.src, err)
		}
	}
	return nil
}

// emptyDir makes a directory without what is in it.
func (s *snapshot) emptyDir(a *ashlar.Attr, src string, dst entry) (_ ashlar.Inode, err error) {
	var made ashlar.Attr
	if s.overwrite {
		made, err = s.makeUnfinishedDir(dst)
	} else {
		made, err = s.v.makeDir(dst, privateMode)
	}
	if err != nil {
		return 0, pathError("snapshot", src, err)
	}
	s.dirs = append(s.dirs, fromTo{src: src, a: *a, dst: made.Inode})
	return made.Inode, nil
}

// isGone tells whether an error says that something was removed before its turn came.
func isGone(err error) bool { return errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Stale) }

func unlessGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

// file makes what is no directory; names of one file are names of one again.
func (s *snapshot) file(a *ashlar.Attr, src string, dst entry) error {
	if a.Nlink <= 1 {
		_, err := s.leaf(a, src, dst)
		return err
	}
	l, first := s.linkedOf(a.Inode), false
	l.once.Do(func() {
		first = true
		l.inode, l.err = s.leaf(a, src, dst)
	})
	if l.err != nil || first {
		return l.err
	}
	if err := s.link(l.inode, src, dst); !errors.Is(err, ashlar.CrossVolume) {
		return err
	}
	return s.fileInOtherQuota(l, a, src, dst)
}

func (s *snapshot) link(ino ashlar.Inode, src string, dst entry) error {
	_, err := s.v.fs.Link(s.v.ctx, s.v.cred, ino, dst.dir, dst.name)
	if err == nil {
		s.made(src)
	}
	return err
}

// fileInOtherQuota makes a name that cannot be a hard link of the first name. The names under one
// quota share one clone.
func (s *snapshot) fileInOtherQuota(l *linked, a *ashlar.Attr, src string, dst entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ino := range l.others {
		if err := s.link(ino, src, dst); !errors.Is(err, ashlar.CrossVolume) {
			return err
		}
	}
	ino, err := s.leaf(a, src, dst)
	if err != nil {
		return err
	}
	l.others = append(l.others, ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.separated = append(s.separated, src)
	return nil
}

func (s *snapshot) leaf(a *ashlar.Attr, src string, dst entry) (_ ashlar.Inode, err error) {
	v := s.v
	var made ashlar.Attr
	m := &wire.Make{Parent: dst.dir, Name: dst.name, Type: a.Type, Mode: a.Mode &^ 0o077, Rdev: a.Rdev, Exclusive: true}
	switch a.Type {
	case ashlar.TypeFile:
		made, err = v.fs.Clone(v.ctx, v.cred, &wire.Clone{Source: a.Inode, Parent: dst.dir, Name: dst.name})
		if err == nil {
			err = s.objectMetadata(a, made.Inode)
		}
	case ashlar.TypeSymlink:
		if m.Target, err = v.fs.Readlink(v.ctx, v.cred, a.Inode); err == nil {
			made, err = v.fs.Make(v.ctx, v.cred, m)
		}
	default:
		made, err = v.fs.Make(v.ctx, v.cred, m)
	}
	if err == nil && a.Type != ashlar.TypeFile {
		err = s.attributes(a, made.Inode, wire.InSnapshot(a.Inode) || a.Flags&ashlar.HasACL != 0)
	}
	if err == nil {
		s.made(src)
	}
	return made.Inode, err
}

// unlessRefused forgives what the caller may not do.
func unlessRefused(err error) error {
	if errors.Is(err, ashlar.Permission) || errors.Is(err, ashlar.NotOwner) {
		return nil
	}
	return err
}

// attributes gives an inode its owner, extended attributes, mode and times, as far as the caller may. In another
// group, the inode loses the permissions that would admit further users.
func (s *snapshot) attributes(a *ashlar.Attr, dst ashlar.Inode, withXattrs bool) error {
	v := s.v
	have, err := v.fs.SetAttr(v.ctx, v.cred, &wire.SetAttr{Inode: dst, Valid: wire.SetUID | wire.SetGID, UID: a.UID, GID: a.GID})
	if err != nil && unlessRefused(err) == nil {
		have, err = v.fs.SetAttr(v.ctx, v.cred, &wire.SetAttr{Inode: dst, Valid: wire.SetGID, GID: a.GID})
	}
	if unlessRefused(err) != nil {
		return err
	}
	granted := acl.Permissions{GID: a.GID, Mode: a.Mode}
	if err != nil {
		if granted.ACL, err = v.accessACL(a); err != nil {
			return err
		}
		granted = granted.InGroup(acl.UnknownGroup)
	}
	if withXattrs {
		if err := s.xattrs(a.Inode, dst, granted.ACL); err != nil {
			return err
		}
	}
	m := &wire.SetAttr{Inode: dst, Valid: wire.SetAtime | wire.SetMtime, Atime: a.Atime, Mtime: a.Mtime}
	// The directory of a bucket loses wire.BucketACLXattr when its mode is set, and only root can set that again.
	if a.Type != ashlar.TypeSymlink && (have.Inode == 0 || have.Mode != granted.Mode) {
		m.Valid, m.Mode = m.Valid|wire.SetMode, granted.Mode
	}
	_, err = v.fs.SetAttr(v.ctx, v.cred, m)
	if err == nil && s.restoresObjects && a.Type == ashlar.TypeDir && a.Flags&ashlar.NoXattrs == 0 {
		err = v.copyXattr(a.Inode, dst, wire.BucketACLXattr, nil)
	}
	return err
}

// accessACL returns the access ACL of an inode, or nil.
func (v *Volume) accessACL(a *ashlar.Attr) (acl.List, error) {
	if a.Flags&ashlar.HasACL == 0 {
		return nil, nil
	}
	value, err := v.fs.GetXattr(v.ctx, v.cred, a.Inode, acl.Access)
	if err != nil {
		return nil, err
	}
	return acl.Parse(value)
}

// xattrs copies the extended attributes that the caller may read and set. It removes the others from dst,
// such as inherited access control lists and the marker of an unfinished directory. access, unless nil, replaces the access ACL.
func (s *snapshot) xattrs(src, dst ashlar.Inode, access acl.List) error {
	v := s.v
	names, err := v.fs.ListXattr(v.ctx, v.cred, src)
	if err == nil {
		err = v.removeOtherXattrs(dst, names)
	}
	for _, n := range names {
		if err := v.copyXattr(src, dst, n, access); err != nil {
			return err
		}
	}
	return err
}

// copyXattr copies one attribute, if it exists and the caller may. access is as for xattrs.
func (v *Volume) copyXattr(src, dst ashlar.Inode, name string, access acl.List) error {
	value, err := v.fs.GetXattr(v.ctx, v.cred, src, name)
	if name == acl.Access && access != nil {
		value = access.Encode()
	}
	if err == nil {
		err = v.fs.SetXattr(v.ctx, v.cred, dst, name, value, 0)
	}
	if errors.Is(err, ashlar.NoAttr) {
		return nil
	}
	return unlessRefused(err)
}
