package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// localTree is a restore into a directory of this machine.
type localTree struct {
	root    *os.Root
	mu      sync.Mutex
	skipped map[string]int // by what could not be restored
}

// localNode reaches a file through the descriptor of its directory, and follows no symbolic link.
type localNode struct {
	tree *localTree
	kind ashlar.FileType
	dir  int
	name string
	path string   // from the root
	file *os.File // of a directory or regular file
}

// RestoreDirectory writes a full stream of a volume into a local directory. The directory must be empty or not
// exist, unless the stream has a single file. The warnings count the attributes that the user or the file system could not set.
func RestoreDirectory(ctx context.Context, src Source, target string) (warnings []string, err error) {
	switch dir, err := placeFile(src.Header(), target, os.Stat, os.Lstat); {
	case err != nil:
		return nil, err
	case dir != "":
		return restoreFile(ctx, src, dir)
	}
	return restoreTree(ctx, src, target)
}

// restoreFile builds the file in a private directory, because other users may be able to change dir.
func restoreFile(ctx context.Context, src Source, dir string) (warnings []string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	private, err := os.MkdirTemp(dir, ".ashlar-restore-")
	if err != nil {
		return nil, err
	}
	from, to := private+"/"+src.Header().File, dir+"/"+src.Header().File
	if warnings, err = restoreTree(ctx, existingRoot{src}, private); err == nil {
		err = renameNoReplace(from, to)
	}
	return warnings, errors.Join(err, os.RemoveAll(private), vfs.OS.SyncDir(dir))
}

func renameNoReplace(from, to string) error {
	if unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE) == nil {
		return nil
	}
	if os.Link(from, to) == nil { // NFS lacks RENAME_NOREPLACE
		return os.Remove(from)
	}
	// Some FUSE file systems also lack hard links.
	if err := checkAbsent(to); err != nil {
		return err
	}
	return os.Rename(from, to)
}

func checkAbsent(name string) error {
	_, err := os.Lstat(name)
	if err == nil {
		return ashlar.E("restore", ashlar.Exist, name, errors.New("the file exists; rename it, or choose another name"))
	} else if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func restoreTree(ctx context.Context, src Source, dir string) (warnings []string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	top, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer top.Close()
	if _, err := top.Readdirnames(1); err == nil {
		return nil, ashlar.E("restore", ashlar.NotEmpty, dir, errors.New("the directory is not empty; restore into a new directory"))
	} else if !errors.Is(err, io.EOF) {
		return nil, err
	}
	// Other users must not change the tree during the restore, and new files must inherit no ACL.
	if err := top.Chmod(0o700); err != nil {
		return nil, err
	}
	for _, name := range []string{"system.posix_acl_default", "system.posix_acl_access"} {
		if err := unix.Fremovexattr(int(top.Fd()), name); err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
			return nil, fmt.Errorf("cannot remove the ACL of %s: %w", dir, err)
		}
	}
	t := &localTree{root: root, skipped: map[string]int{}}
	n := &localNode{tree: t, kind: ashlar.TypeDir, dir: int(top.Fd()), name: "."}
	if err := n.open(unix.O_DIRECTORY); err != nil {
		return nil, err
	}
	if err := build(ctx, src, n); err != nil {
		return nil, err
	}
	for _, what := range slices.Sorted(maps.Keys(t.skipped)) {
		warnings = append(warnings, fmt.Sprintf("could not restore %s; affected files: %d", what, t.skipped[what]))
	}
	return warnings, unix.Syncfs(int(top.Fd()))
}

func (n *localNode) open(flags int) error {
	fd, err := unix.Openat(n.dir, n.name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err == nil {
		n.file = os.NewFile(uintptr(fd), n.name)
	}
	return err
}

func (n *localNode) create(_ context.Context, r *Record) (node, error) {
	c := &localNode{tree: n.tree, kind: r.Type, dir: int(n.file.Fd()), name: r.Name, path: path.Join(n.path, r.Name)}
	switch r.Type {
	case ashlar.TypeDir:
		if err := unix.Mkdirat(c.dir, c.name, 0o700); err != nil {
			return nil, err
		}
		return c, c.open(unix.O_DIRECTORY)
	case ashlar.TypeFile:
		if err := c.open(unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL); err != nil {
			return nil, err
		}
		if err := c.file.Truncate(int64(r.Size)); err != nil {
			return nil, errors.Join(err, c.file.Close())
		}
		return c, nil
	case ashlar.TypeSymlink:
		return c, unix.Symlinkat(r.Target, c.dir, c.name)
	}
	err := unix.Mknodat(c.dir, c.name, uint32(r.Type)<<12|0o600, int(r.Rdev))
	if errors.Is(err, unix.EPERM) {
		return nil, fmt.Errorf("%w; restore device files as root", err)
	}
	return c, err
}

func (n *localNode) link(_ context.Context, name string, old node) error {
	return n.tree.root.Link(old.(*localNode).path, path.Join(n.path, name))
}

func (n *localNode) write(_ context.Context, r *Record) error { return writeFile(n.file, r) }

// writeFile applies a Resize, Data or Zero record to a local file.
func writeFile(f *os.File, r *Record) (err error) {
	switch r.Kind {
	case Resize:
		return f.Truncate(int64(r.Size))
	case Data:
		_, err = f.WriteAt(r.Data, int64(r.Offset))
		return err
	case Zero:
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(r.Offset), int64(r.Size))
		if !errors.Is(err, unix.ENOTSUP) {
			return err
		}
		for at, end := r.Offset, r.Offset+r.Size; at < end; at += uint64(len(zeroBlock)) {
			if _, err := f.WriteAt(zeroBlock[:min(uint64(len(zeroBlock)), end-at)], int64(at)); err != nil {
				return err
			}
		}
		return nil
	}
	return errOrder
}

// tolerate counts an error that means that the user or the file system cannot set an attribute.
// Some file systems report ENOSPC or ERANGE for extended attributes that exceed their limit.
func (t *localTree) tolerate(what string, err error) error {
	if !slices.ContainsFunc([]error{unix.EPERM, unix.EACCES, unix.ENOTSUP, unix.EINVAL, unix.E2BIG, unix.ENOSPC, unix.ERANGE}, func(e error) bool { return errors.Is(err, e) }) {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.skipped[fmt.Sprintf("%s (%v)", what, err)]++
	return nil
}

// setAttributes sets the owner first, because that clears the setuid bit and the capabilities.
func (n *localNode) setAttributes(_ context.Context, r *Record) error {
	mode := uint32(r.Mode)
	if err := unix.Fchownat(n.dir, n.name, int(r.UID), int(r.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		if err := n.tree.tolerate("the owner", err); err != nil {
			return err
		}
		mode &^= ashlar.ModeSetuid | ashlar.ModeSetgid // they would grant the rights of another user
	}
	for _, x := range r.Xattrs {
		err := unix.Lsetxattr(fmt.Sprintf("/proc/self/fd/%d/%s", n.dir, n.name), x.Name, x.Value, 0)
		if err := n.tree.tolerate("an extended attribute or ACL", err); err != nil {
			return fmt.Errorf("extended attribute %q: %w", x.Name, err)
		}
	}
	times := []unix.Timespec{unix.NsecToTimespec(r.Atime), unix.NsecToTimespec(r.Mtime)}
	if err := unix.UtimesNanoAt(n.dir, n.name, times, unix.AT_SYMLINK_NOFOLLOW); err != nil || n.kind == ashlar.TypeSymlink {
		return err
	}
	return n.tree.tolerate("the mode", unix.Fchmodat(n.dir, n.name, mode, 0))
}

func (n *localNode) close(context.Context) error {
	if n.file == nil {
		return nil
	}
	return n.file.Close()
}

// RestoreRawFile writes a full stream of an image to a new sparse file. The file gets its name only when it is complete and durable.
func RestoreRawFile(ctx context.Context, src Source, name string) error {
	if h := src.Header(); !h.Image || !h.Full() {
		return ashlar.E("restore", ashlar.Invalid, h.Name, errors.New("only a full stream of an image can be written to a raw file"))
	}
	if err := checkAbsent(name); err != nil {
		return err
	}
	dir, base := path.Split(name)
	dir = cmp.Or(dir, ".")
	f, err := os.CreateTemp(dir, fmt.Sprintf("%.50s.incomplete-*", base)) // 50 characters fit into any file name
	if err != nil {
		return err
	}
	if err = src.Send(ctx, Position{}, func(r *Record) error { return writeFile(f, r) }); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = renameNoReplace(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err = vfs.OS.SyncDir(dir); errors.Is(err, os.ErrPermission) || errors.Is(err, unix.EINVAL) {
		unix.Sync() // the user cannot read the directory, or its file system cannot sync a directory
		return nil
	}
	return err
}
