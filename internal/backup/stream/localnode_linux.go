package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// localNode is a file or directory of this machine. It is reached through the descriptor of its directory.
type localNode struct {
	skipped *skippedAttributes
	kind    ashlar.FileType
	dir     int
	name    string
	isTop   bool     // the target of the restore
	fd      int      // of a directory or regular file
	file    *os.File // owns fd
	size    uint64   // that a regular file must have at the end
	written uint64   // the size that it is known to have
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// refused marks the errors that concern only one entry, for example on a file system without links.
// A name exists if the file system ignores case.
func refused(what string, err error) error {
	if !isAny(err, unix.EPERM, unix.ENOTSUP, unix.ENOSYS, unix.EINVAL, unix.EILSEQ, unix.ENAMETOOLONG, unix.ENOENT, unix.EEXIST, unix.EMLINK) {
		return err
	}
	return refusal{fmt.Errorf("cannot create the %s in the target: %w", what, err)}
}

func (n *localNode) child(r *Record) *localNode {
	return &localNode{skipped: n.skipped, kind: r.Type, dir: n.fd, name: r.Name, size: r.Size, isTop: n.isTop && r.Name == "."}
}

func (n *localNode) openFile(flags int) (err error) {
	if n.fd, err = unix.Openat(n.dir, n.name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600); err == nil {
		n.file = os.NewFile(uintptr(n.fd), n.name)
	}
	return err
}

func (n *localNode) create(ctx context.Context, r *Record) (node, error) {
	c := n.child(r)
	switch r.Type {
	case ashlar.TypeDir:
		err := unix.Mkdirat(c.dir, c.name, 0o700)
		if errors.Is(err, unix.EEXIST) && n.isTop && r.Name == lostAndFound {
			return n.open(ctx, r)
		} else if err != nil {
			return nil, refused("directory", err)
		}
		return c, c.openFile(unix.O_DIRECTORY)
	case ashlar.TypeFile:
		return c, refused("file", c.openFile(unix.O_RDWR|unix.O_CREAT|unix.O_EXCL))
	case ashlar.TypeSymlink:
		return c, refused("symbolic link", unix.Symlinkat(r.Target, c.dir, c.name))
	}
	err := unix.Mknodat(c.dir, c.name, uint32(r.Type)<<12|0o600, int(r.Rdev))
	if errors.Is(err, unix.EPERM) && os.Geteuid() != 0 {
		err = fmt.Errorf("%w; restore device files as root", err)
	}
	if errors.Is(err, unix.EIO) && c.isEmptyFile() && n.remove(ctx, c.name, false) == nil { // exFAT through FUSE makes a regular file
		err = unix.ENOTSUP
	}
	return c, refused("special file", err)
}

func (n *localNode) isEmptyFile() bool {
	var st unix.Stat_t
	return unix.Fstatat(n.dir, n.name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size == 0
}

// open gives the entry the permissions that create gives it. Other users then cannot change a directory
// during the restore, and new files inherit no ACL from it.
func (n *localNode) open(_ context.Context, r *Record) (node, error) {
	c, mode, flags := n.child(r), uint32(0o600), unix.O_RDWR
	if r.Type == ashlar.TypeDir {
		mode, flags = 0o700, unix.O_DIRECTORY
	}
	fd, err := unix.Openat(c.dir, c.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, err
	} else if ashlar.FileType(st.Mode>>12) != r.Type {
		return nil, errOtherType
	}
	self := fmt.Sprintf("/proc/self/fd/%d", fd)
	if err := unix.Chmod(self, mode); err != nil && !isAny(err, unix.ENOTSUP, unix.ENOSYS) && !isWithoutModes(fd) {
		return nil, fmt.Errorf("cannot change the mode: %w", err)
	}
	if c.isTop && os.Geteuid() == 0 {
		_ = unix.Chown(self, 0, -1) // setAttributes reports a file system that refuses owners
	}
	for _, name := range []string{acl.Default, acl.Access} {
		if err := unix.Removexattr(self, name); err != nil && !isAny(err, unix.ENODATA, unix.ENOTSUP, unix.ENOSYS) {
			return nil, fmt.Errorf("cannot remove the ACL: %w", err)
		}
	}
	return c, c.openFile(flags)
}

// isWithoutModes reports whether a file is on FAT or exFAT, whose mount options set all owners and modes.
func isWithoutModes(fd int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(fd, &st) == nil && (st.Type == unix.MSDOS_SUPER_MAGIC || st.Type == unix.EXFAT_SUPER_MAGIC)
}

// list returns the first entries of a subdirectory.
func (n *localNode) list(name string) ([]string, error) {
	c := n.child(&Record{Name: name})
	if err := c.openFile(unix.O_DIRECTORY); err != nil {
		return nil, err
	}
	defer c.file.Close()
	names, err := c.file.Readdirnames(entriesPerRequest)
	if errors.Is(err, io.EOF) {
		return nil, nil
	}
	return names, err
}

func (n *localNode) names(context.Context) ([]string, error) {
	names, err := n.list(".")
	return slices.DeleteFunc(names, func(name string) bool {
		if !n.isTop || name != lostAndFound {
			return false
		}
		entries, err := n.list(name)
		return len(entries) == 0 && (err == nil || errors.Is(err, unix.EACCES)) // only root may list it
	}), err
}

func (n *localNode) link(_ context.Context, old string, dir node, name string) error {
	parent, base := path.Split(old)
	fd, err := unix.Openat(n.fd, ".", unix.O_PATH|unix.O_CLOEXEC, 0)
	for component := range strings.FieldsFuncSeq(parent, func(r rune) bool { return r == '/' }) {
		if above := fd; err == nil {
			fd, err = unix.Openat(above, component, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			_ = unix.Close(above)
		}
	}
	if err == nil {
		defer unix.Close(fd)
		err = unix.Linkat(fd, base, dir.(*localNode).fd, name, 0)
	}
	return refused("hard link", err)
}

func (n *localNode) rename(ctx context.Context, name string, dir node, newName string) error {
	to := dir.(*localNode)
	if unix.Renameat2(n.fd, name, to.fd, newName, unix.RENAME_NOREPLACE) == nil {
		return nil
	}
	if unix.Linkat(n.fd, name, to.fd, newName, 0) == nil { // NFS lacks RENAME_NOREPLACE
		return n.remove(ctx, name, false)
	}
	// Some FUSE file systems also lack hard links.
	if _, err := to.stat(ctx, newName); err == nil {
		return unix.EEXIST
	} else if !isMissing(err) {
		return err
	}
	return unix.Renameat(n.fd, name, to.fd, newName)
}

func (n *localNode) remove(_ context.Context, name string, isDir bool) error {
	if isDir {
		return unix.Unlinkat(n.fd, name, unix.AT_REMOVEDIR)
	}
	return unix.Unlinkat(n.fd, name, 0)
}

func (n *localNode) write(_ context.Context, r *Record) error {
	switch r.Kind {
	case Resize:
		n.size, n.written = r.Size, r.Size
		return n.file.Truncate(int64(r.Size))
	case Data:
		n.written = max(n.written, r.Offset+r.Size)
		_, err := n.file.WriteAt(r.Data, int64(r.Offset))
		return err
	}
	err := unix.Fallocate(n.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(r.Offset), int64(r.Size))
	if !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	for at, end := r.Offset, r.Offset+r.Size; at < end; at += uint64(len(zeroBlock)) {
		if _, err := n.file.WriteAt(zeroBlock[:min(uint64(len(zeroBlock)), end-at)], int64(at)); err != nil {
			return err
		}
	}
	return nil
}

func (n *localNode) claim(context.Context) ([]byte, error) {
	// Any other error means that the file system has no locks.
	if err := unix.Flock(n.fd, unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return nil, errOtherRestore
	}
	return io.ReadAll(io.LimitReader(n.file, journalMax))
}

func (n *localNode) checkOwner(context.Context) error {
	var st unix.Stat_t
	err := unix.Fstat(n.fd, &st)
	if err == nil && int(st.Uid) != os.Geteuid() && !isWithoutModes(n.fd) {
		return errOtherOwner
	}
	return err
}

// setAttributes sets the owner first, because that clears the setuid bit and the capabilities.
func (n *localNode) setAttributes(_ context.Context, r *Record) error {
	if n.kind == ashlar.TypeFile && n.written < n.size { // the file ends with a hole
		if err := n.file.Truncate(int64(n.size)); err != nil {
			return err
		}
	}
	granted, err := permissionsIn(r)
	if err != nil {
		return err
	}
	if err := unix.Fchownat(n.dir, n.name, int(r.UID), int(r.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		if err := n.skipped.tolerate(theOwner, err); err != nil {
			return err
		}
		granted.Mode &^= ashlar.ModeSetuid | ashlar.ModeSetgid // they would grant the rights of another user
		if unix.Fchownat(n.dir, n.name, -1, int(r.GID), unix.AT_SYMLINK_NOFOLLOW) != nil {
			granted = granted.InGroup(acl.UnknownGroup)
		}
	}
	for _, x := range r.Xattrs {
		if x.Name == acl.Access {
			x.Value = granted.ACL.Encode()
		}
		err := unix.Lsetxattr(fmt.Sprintf("/proc/self/fd/%d/%s", n.dir, n.name), x.Name, x.Value, 0)
		if err != nil && x.Name == acl.Access {
			granted.Mode = acl.Permissions{GID: granted.GID, Mode: granted.Mode}.LimitedTo(granted)
		}
		if err := n.skipped.tolerate("an extended attribute or ACL", err); err != nil {
			return fmt.Errorf("extended attribute %q: %w", x.Name, err)
		}
	}
	mode := uint32(granted.Mode)
	times := []unix.Timespec{unix.NsecToTimespec(r.Atime), unix.NsecToTimespec(r.Mtime)}
	switch err := n.skipped.tolerate("the times", unix.UtimesNanoAt(n.dir, n.name, times, unix.AT_SYMLINK_NOFOLLOW)); {
	case err != nil || n.kind == ashlar.TypeSymlink:
		return err
	case n.file != nil:
		return n.skipped.tolerate("the mode", unix.Fchmod(n.fd, mode))
	}
	return n.skipped.tolerate("the mode", unix.Fchmodat(n.dir, n.name, mode, 0))
}

// permissionsIn returns the group, mode and access ACL of an Attributes record.
func permissionsIn(r *Record) (p acl.Permissions, err error) {
	p.GID, p.Mode = r.GID, r.Mode
	if n := slices.IndexFunc(r.Xattrs, func(x Xattr) bool { return x.Name == acl.Access }); n >= 0 {
		p.ACL, err = acl.Parse(r.Xattrs[n].Value)
	}
	return p, err
}

func (n *localNode) sync(context.Context) error {
	if n.kind == ashlar.TypeFile {
		return n.file.Sync()
	}
	err := unix.Syncfs(n.fd)
	if errors.Is(err, unix.EBADF) { // the user cannot read the directory
		unix.Sync()
		return nil
	}
	if err == nil { // some FUSE file systems ignore syncfs, and others cannot sync a directory
		if err = unix.Fsync(n.fd); isAny(err, unix.EINVAL, unix.ENOTSUP, unix.ENOSYS) {
			return nil
		}
	}
	return err
}

func (n *localNode) close(context.Context) error {
	if n.file == nil {
		return nil
	}
	return n.file.Close()
}

// skippedAttributes counts the attributes that the user or the file system cannot set.
type skippedAttributes struct {
	mu     sync.Mutex
	counts map[string]int
	fails  bool // the user could expect to get one of them
}

// theOwner is the attribute that only root can expect to restore.
const theOwner = "the owner"

// tolerate counts such an error, and returns any other. Some file systems report ENOSPC or ERANGE for
// extended attributes that exceed their limit.
func (s *skippedAttributes) tolerate(what string, err error) error {
	if err == nil || !isAny(err, unix.EPERM, unix.EACCES, unix.ENOTSUP, unix.ENOSYS, unix.EINVAL, unix.E2BIG, unix.ENOSPC, unix.ERANGE) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]int{}
	}
	s.counts[fmt.Sprintf("%s (%v)", what, err)]++
	s.fails = s.fails || what != theOwner || os.Geteuid() == 0
	return nil
}

func (s *skippedAttributes) warnings() (warnings []string) {
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		warnings = append(warnings, fmt.Sprintf("could not restore %s; affected files: %d", what, s.counts[what]))
	}
	return warnings
}
