package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Volume is a file system in the cluster. It implements [fs.FS], [fs.ReadDirFS], [fs.StatFS],
// [fs.ReadFileFS], [fs.SubFS] and [fs.ReadLinkFS]. Its methods for writing correspond to the
// functions of package os.
type Volume struct {
	c    *Client
	fs   *file.FS
	root ashlar.Inode
	cred ashlar.Cred
	ctx  context.Context // of calls that take none, as io/fs demands
}

var (
	_ fs.ReadDirFS  = (*Volume)(nil)
	_ fs.StatFS     = (*Volume)(nil)
	_ fs.ReadFileFS = (*Volume)(nil)
	_ fs.SubFS      = (*Volume)(nil)
	_ fs.ReadLinkFS = (*Volume)(nil)
)

// Name returns the volume's name.
func (v *Volume) Name() string { return v.fs.Volume().Name }

// Sync writes all data that was written through v to stable storage, like syncfs(2). It covers both
// open and closed files. [Client.Close] does the same for all volumes.
func (v *Volume) Sync() error { return pathError("sync", v.Name(), v.fs.Sync(v.ctx)) }

// WithContext returns a view of the volume whose calls are canceled when ctx ends.
func (v *Volume) WithContext(ctx context.Context) *Volume {
	w := *v
	w.ctx = ctx
	return &w
}

// WithCred returns a view of the volume that accesses files as the user c.
func (v *Volume) WithCred(c ashlar.Cred) *Volume {
	w := *v
	w.cred = c
	return &w
}

// Sub returns the subtree at dir. It implements [fs.SubFS]. Symbolic links cannot escape from the
// subtree.
func (v *Volume) Sub(dir string) (fs.FS, error) {
	w, err := v.SubVolume(dir)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// SubVolume is like [Volume.Sub], but returns a *Volume.
func (v *Volume) SubVolume(dir string) (*Volume, error) {
	a, err := v.find(v.ctx, dir, true)
	if err == nil && a.Type != ashlar.TypeDir {
		err = refuse(ashlar.NotDir)
	}
	if err != nil {
		return nil, pathError("sub", dir, err)
	}
	w := *v
	w.root = a.Inode
	return &w, nil
}

// Stat returns the attributes of a file. It follows symbolic links.
func (v *Volume) Stat(name string) (fs.FileInfo, error) { return v.stat("stat", name, true) }

// Lstat is like [Volume.Stat], but does not follow a symbolic link at the end of the path.
func (v *Volume) Lstat(name string) (fs.FileInfo, error) { return v.stat("lstat", name, false) }

func (v *Volume) stat(op, name string, follow bool) (fs.FileInfo, error) {
	a, err := v.find(v.ctx, name, follow)
	if err != nil {
		return nil, pathError(op, name, err)
	}
	return &fileInfo{last(name), a}, nil
}

func last(name string) string {
	for i := len(name) - 1; i >= 0; i-- {
		if name[i] == '/' {
			return name[i+1:]
		}
	}
	return name
}

// ReadLink returns the target of a symbolic link.
func (v *Volume) ReadLink(name string) (string, error) {
	a, err := v.find(v.ctx, name, false)
	if err == nil && a.Type != ashlar.TypeSymlink {
		err = refuse(ashlar.Invalid)
	}
	if err != nil {
		return "", pathError("readlink", name, err)
	}
	target, err := v.fs.Readlink(v.ctx, v.cred, a.Inode)
	return target, pathError("readlink", name, err)
}

// readdirBatch is how many entries are asked for at once.
const readdirBatch = 1024

// dirCursor is a position in a directory.
type dirCursor struct {
	listing file.Listing
	cookie  uint64
	done    bool
}

// listNext returns the next batch of a directory's entries, in the leader's order.
func (v *Volume) listNext(dir ashlar.Inode, c *dirCursor) (out []fs.DirEntry, _ error) {
	r, err := v.fs.ReadOn(v.ctx, v.cred, &c.listing, &wire.Readdir{Inode: dir, Cookie: c.cookie, Limit: readdirBatch, Plus: true})
	if err != nil {
		return nil, err
	}
	for k := range r.Entries {
		out, c.cookie = append(out, &dirEntry{r.Entries[k]}), r.Entries[k].Cookie
	}
	c.done = r.EOF
	return out, nil
}

// list returns all entries of a directory, in the leader's order.
func (v *Volume) list(dir ashlar.Inode) (out []fs.DirEntry, _ error) {
	for c := new(dirCursor); !c.done; {
		batch, err := v.listNext(dir, c)
		if err != nil {
			return out, err
		}
		out = append(out, batch...)
	}
	return out, nil
}

// listVisible is list without a hidden SnapshotsDir.
func (v *Volume) listVisible(dir ashlar.Inode) ([]fs.DirEntry, error) {
	all, listErr := v.list(dir)
	all, err := v.visible(dir, all)
	return all, cmp.Or(err, listErr)
}

// visible removes a hidden SnapshotsDir from entries of a directory.
func (v *Volume) visible(dir ashlar.Inode, entries []fs.DirEntry) ([]fs.DirEntry, error) {
	for n, d := range entries {
		if unlisted, err := v.fs.Unlisted(v.ctx, dir, &d.(*dirEntry).d); err != nil {
			return nil, err
		} else if unlisted {
			return slices.Delete(entries, n, n+1), nil
		}
	}
	return entries, nil
}

// ReadDir lists a directory, sorted by name. It omits [SnapshotsDir] if the volume hides it.
func (v *Volume) ReadDir(name string) ([]fs.DirEntry, error) {
	a, err := v.find(v.ctx, name, true)
	if err != nil {
		return nil, pathError("readdir", name, err)
	}
	out, err := v.listVisible(a.Inode)
	sort.Slice(out, func(i, j int) bool { return out[i].Name() < out[j].Name() })
	return out, pathError("readdir", name, err)
}

// ReadFile returns the contents of a file.
func (v *Volume) ReadFile(name string) ([]byte, error) {
	f, err := v.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, f.cachedSize()+1) // one more, to see the end at once
	n := 0
	for {
		k, err := f.Read(b[n:])
		n += k
		if errors.Is(err, io.EOF) {
			return b[:n], nil
		}
		if err != nil {
			return b[:n], err
		}
		if n == len(b) {
			b = append(b, 0)
			b = b[:cap(b)]
		}
	}
}

// WriteFile creates or truncates a file and writes data to it. Like os.WriteFile, it does not sync.
// For data that must survive a power loss, open the file and call [File.Sync].
func (v *Volume) WriteFile(name string, data []byte, perm fs.FileMode) error {
	f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// make makes something that is not a regular file.
func (v *Volume) make(op, name string, m *wire.Make) error {
	dir, base, err := v.parent(v.ctx, name)
	if err == nil {
		m.Parent, m.Name, m.Exclusive = dir, base, true
		_, err = v.fs.Make(v.ctx, v.cred, m)
	}
	return pathError(op, name, err)
}

// Mkdir creates a directory. No umask is applied to perm.
func (v *Volume) Mkdir(name string, perm fs.FileMode) error {
	return v.make("mkdir", name, &wire.Make{Type: ashlar.TypeDir, Mode: unixMode(perm)})
}

// MkdirAll creates a directory and any missing parent directories.
func (v *Volume) MkdirAll(name string, perm fs.FileMode) error {
	a, err := v.find(v.ctx, name, true)
	if err == nil {
		if a.Type != ashlar.TypeDir {
			return pathError("mkdir", name, refuse(ashlar.NotDir))
		}
		return nil
	}
	if ashlar.KindOf(err) != ashlar.NotExist {
		return pathError("mkdir", name, err)
	}
	if up := name[:len(name)-len(last(name))]; up != "" {
		if err := v.MkdirAll(up[:len(up)-1], perm); err != nil {
			return err
		}
	}
	if err = v.Mkdir(name, perm); errors.Is(err, fs.ErrExist) { // somebody else was faster
		if a, ferr := v.find(v.ctx, name, true); ferr == nil && a.Type == ashlar.TypeDir {
			return nil
		}
	}
	return err
}

// Symlink creates name as a symbolic link to target. The target is stored unchanged.
func (v *Volume) Symlink(target, name string) error {
	return v.make("symlink", name, &wire.Make{Type: ashlar.TypeSymlink, Mode: 0o777, Target: target})
}

// Link creates name as a hard link to the file old.
func (v *Volume) Link(old, name string) error {
	a, err := v.find(v.ctx, old, false)
	if err == nil {
		var dir ashlar.Inode
		var base string
		if dir, base, err = v.parent(v.ctx, name); err == nil {
			_, err = v.fs.Link(v.ctx, v.cred, a.Inode, dir, base)
		}
	}
	return pathError("link", name, err)
}

// Clone creates name as a copy-on-write clone (reflink) of the file old. It copies no data,
// regardless of the file's size. The clone has the contents of old at one point during the call,
// even if other clients are writing to it. Owner, mode and attributes are copied as far as the
// caller may set them.
//
// Clone fails if name already exists. To replace the contents of a file, use [Volume.Restore].
func (v *Volume) Clone(old, name string) error { return v.clone("clone", old, name, false) }

// Restore replaces the contents of the file name with a clone of the file from, as described for
// [Volume.Clone]. It fails with [ashlar.Busy] if the file name is open elsewhere.
func (v *Volume) Restore(name, from string) error { return v.clone("restore", from, name, true) }

func (v *Volume) clone(op, old, name string, replace bool) error {
	a, err := v.find(v.ctx, old, true)
	if err == nil {
		var dir ashlar.Inode
		var base string
		if dir, base, err = v.parent(v.ctx, name); err == nil {
			_, err = v.fs.Clone(v.ctx, v.cred, &wire.Clone{Source: a.Inode, Parent: dir, Name: base, Replace: replace})
		}
	}
	return pathError(op, name, err)
}

// Remove removes a file or an empty directory.
func (v *Volume) Remove(name string) error {
	dir, base, err := v.parent(v.ctx, name)
	if err == nil {
		_, err = v.fs.Remove(v.ctx, v.cred, dir, base, false)
		if ashlar.KindOf(err) == ashlar.IsDir {
			_, err = v.fs.Remove(v.ctx, v.cred, dir, base, true)
		}
	}
	return pathError("remove", name, err)
}

// RemoveAll removes a file or a directory tree. It returns nil if name does not exist.
func (v *Volume) RemoveAll(name string) error {
	dir, base, err := v.parent(v.ctx, name)
	if err != nil {
		return removeError(name, err)
	}
	deleter := uint32(os.Getpid()) + treeRemovals.Add(1)<<pidBits
	return v.WithContext(metacache.WithDeleter(v.ctx, deleter)).removeTree(entry{dir, base}, name)
}

// treeRemovals counts the calls of RemoveAll, so that the trash can tell them apart.
var treeRemovals atomic.Uint32

// pidBits is the size of a process ID in Linux.
const pidBits = 22

// removesAtOnce is how many files of a directory are removed at a time.
const removesAtOnce = 16

// removeTree is RemoveAll by inodes, which no symbolic link leads astray; name is for errors.
func (v *Volume) removeTree(at entry, name string) error {
	a, err := v.fs.Lookup(v.ctx, v.cred, at.dir, at.name)
	if err == nil && a.Type == ashlar.TypeDir {
		err = v.removeBelow(a.Inode, name)
	}
	if err == nil {
		_, err = v.fs.Remove(v.ctx, v.cred, at.dir, at.name, a.Type == ashlar.TypeDir)
	}
	return removeError(name, err)
}

func (v *Volume) removeBelow(dir ashlar.Inode, name string) error {
	var g errgroup.Group
	g.SetLimit(removesAtOnce)
	list, err := v.list(dir)
	for _, d := range list {
		if err != nil {
			break
		}
		remove := func() error { return v.removeTree(entry{dir, d.Name()}, name+"/"+d.Name()) }
		if d.IsDir() {
			err = remove()
		} else {
			g.Go(remove)
		}
	}
	return cmp.Or(g.Wait(), err)
}

func removeError(name string, err error) error {
	if isGone(err) {
		return nil
	}
	return pathError("remove", name, err)
}

// Rename renames or moves old to name. If name exists, it is replaced.
func (v *Volume) Rename(old, name string) error {
	from, fromBase, err := v.parent(v.ctx, old)
	if err == nil {
		var to ashlar.Inode
		var toBase string
		if to, toBase, err = v.parent(v.ctx, name); err == nil {
			_, _, err = v.fs.Rename(v.ctx, v.cred, &wire.Rename{
				OldParent: from, OldName: fromBase, NewParent: to, NewName: toBase,
			})
		}
	}
	return pathError("rename", old, err)
}

func (v *Volume) set(op, name string, follow bool, m *wire.SetAttr) error {
	a, err := v.find(v.ctx, name, follow)
	if err == nil {
		m.Inode = a.Inode
		_, err = v.fs.SetAttr(v.ctx, v.cred, m)
	}
	return pathError(op, name, err)
}

// Chmod changes the permission, setuid, setgid and sticky bits of a file.
func (v *Volume) Chmod(name string, m fs.FileMode) error {
	return v.set("chmod", name, true, &wire.SetAttr{Valid: wire.SetMode, Mode: unixMode(m)})
}

// Lchmod is like [Volume.Chmod], but fails with [ashlar.Unsupported] if name is a symbolic link.
func (v *Volume) Lchmod(name string, m fs.FileMode) error {
	a, err := v.find(v.ctx, name, false)
	if err == nil && a.Type == ashlar.TypeSymlink {
		err = ashlar.E("", ashlar.Unsupported, "", errors.New("a symbolic link has no permissions"))
	}
	if err == nil {
		_, err = v.fs.SetAttr(v.ctx, v.cred, &wire.SetAttr{Inode: a.Inode, Valid: wire.SetMode, Mode: unixMode(m)})
	}
	return pathError("chmod", name, err)
}

// Chown changes the owner and group of a file. A value of -1 leaves that ID unchanged.
func (v *Volume) Chown(name string, uid, gid int) error { return v.chown(name, uid, gid, true) }

// Lchown is like [Volume.Chown], but changes a symbolic link itself instead of its target.
func (v *Volume) Lchown(name string, uid, gid int) error { return v.chown(name, uid, gid, false) }

func (v *Volume) chown(name string, uid, gid int, follow bool) error {
	m := &wire.SetAttr{UID: uint32(uid), GID: uint32(gid)}
	if uid != -1 {
		m.Valid |= wire.SetUID
	}
	if gid != -1 {
		m.Valid |= wire.SetGID
	}
	return v.set("chown", name, follow, m)
}

// Chtimes changes the access and modification times of a file. A zero time leaves that timestamp
// unchanged.
func (v *Volume) Chtimes(name string, atime, mtime time.Time) error {
	return v.chtimes(name, atime, mtime, true)
}

// Lchtimes is like [Volume.Chtimes], but changes a symbolic link itself instead of its target.
func (v *Volume) Lchtimes(name string, atime, mtime time.Time) error {
	return v.chtimes(name, atime, mtime, false)
}

func (v *Volume) chtimes(name string, atime, mtime time.Time, follow bool) error {
	m := new(wire.SetAttr)
	if !atime.IsZero() {
		m.Valid, m.Atime = m.Valid|wire.SetAtime, atime.UnixNano()
	}
	if !mtime.IsZero() {
		m.Valid, m.Mtime = m.Valid|wire.SetMtime, mtime.UnixNano()
	}
	return v.set("chtimes", name, follow, m)
}

// Truncate changes the size of a file.
func (v *Volume) Truncate(name string, size int64) error {
	if size < 0 {
		return pathError("truncate", name, refuse(ashlar.Invalid))
	}
	return v.set("truncate", name, true, &wire.SetAttr{Valid: wire.SetSize, Size: uint64(size)})
}

// Space is the capacity and usage of a volume, in bytes of user data.
type Space struct {
	Total  uint64 // capacity, or the limit of the quota
	Free   uint64 // bytes that can still be written
	Used   uint64 // bytes in use, or bytes that count toward the quota
	Inodes uint64 // number of files and directories
}

// StatFS returns the capacity and usage of the volume. For the result of [Volume.SubVolume], it
// returns the figures that apply to that subtree.
func (v *Volume) StatFS() (Space, error) {
	r, err := v.fs.StatFS(v.ctx, v.cred, v.root)
	if r.Limit > 0 {
		r.Total = r.Limit
	}
	return Space{r.Total, min(r.Free, r.Left), r.Used, r.Inodes}, err
}
