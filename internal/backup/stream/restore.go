package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// existingRoot is a stream that leaves the attributes of its target directory unchanged.
type existingRoot struct{ Source }

func (s existingRoot) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	root := s.Header().Root
	return s.Source.Send(ctx, start, func(r *Record) error {
		if r.Inode == root {
			return nil
		}
		return emit(r)
	})
}

// placeFile returns the existing directory that gets the only file of a stream. That is the target, or
// else its parent if the target has the file's name. It returns "" if the restore must create the target.
func placeFile(h Header, target string, stat, lstat func(string) (fs.FileInfo, error)) (dir string, err error) {
	if h.File == "" {
		return "", nil
	}
	parent, name := path.Split(target)
	if info, err := stat(target); err == nil && info.IsDir() {
		dir = cmp.Or(target, ".")
	} else if name == h.File {
		dir = cmp.Or(parent, ".")
	} else {
		return "", nil
	}
	if _, err := lstat(path.Join(dir, h.File)); err == nil {
		return "", ashlar.E("restore", ashlar.Exist, path.Join(dir, h.File), errors.New("the file exists; rename it, or restore into a new directory"))
	}
	return dir, nil
}

// RestoreVolume writes a full stream of a volume into a directory of a volume. The directory must
// be empty or not exist, unless the stream has a single file. The root of a volume may have /.snapshots.
func RestoreVolume(ctx context.Context, c *client.Client, src Source, volume, target string) (err error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	v = v.WithContext(ctx).WithCred(superuser)
	files, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close(ctx)) }() // Close syncs
	dir, err := placeFile(src.Header(), target,
		func(name string) (fs.FileInfo, error) { return v.Stat(client.Clean(name)) },
		func(name string) (fs.FileInfo, error) { return v.Lstat(client.Clean(name)) })
	t := &restoreTarget{volume: v, files: files, ancestors: src.Header().Ancestors, mode: parentMode(src.Header(), dir == "")}
	switch {
	case err != nil:
	case dir != "":
		src, dir = existingRoot{src}, client.Clean(dir)
		err = t.makeParents(ctx, dir)
	default:
		dir = client.Clean(target)
		err = t.makeEmptyDirectory(ctx, dir)
	}
	if err != nil {
		return err
	}
	root, err := t.directory(dir)
	if err != nil {
		return err
	}
	if err := reportRestore(ctx, c, src, volume+":"+path.Join("/", target)); err != nil {
		return err
	}
	return build(ctx, src, root)
}

// reportRestore records the start of a restore in the event log.
func reportRestore(ctx context.Context, c *client.Client, src Source, target string) error {
	h := src.Header()
	return state.ReportRestore(ctx, plumbing.Wire(c.Admin()).Do, wire.ReportRestore{Stream: true, Source: h.Name + "@" + h.To.Name, Target: target})
}

// restoreTarget prepares the directory of a volume that receives a restore. volume and files have
// separate caches, so it creates and looks up all names through volume.
type restoreTarget struct {
	volume    *client.Volume
	files     *file.FS
	ancestors map[string]*Record // see [Header.Ancestors]
	mode      fs.FileMode        // of a new parent that is not among the ancestors
}

// parentMode returns a private mode if a directory above the restored files may have excluded a user.
// withRoot is set if the root of the stream is restored too, and so keeps protecting its files.
func parentMode(h Header, withRoot bool) fs.FileMode {
	for _, dir := range h.Ancestors {
		if withRoot && dir.Inode == h.Root {
			continue
		}
		if dir.Mode&0o111 != 0o111 || slices.ContainsFunc(dir.Xattrs, func(x Xattr) bool { return x.Name == acl.Access }) {
			return 0o700
		}
	}
	return 0o755
}

func (t *restoreTarget) directory(dir string) (*volumeNode, error) {
	info, err := t.volume.Stat(dir)
	if err != nil {
		return nil, err
	}
	return &volumeNode{fs: t.files, inode: info.Sys().(*ashlar.Attr).Inode, kind: ashlar.TypeDir}, nil
}

// makeParents creates dir and its missing parents. A directory that was above the restored path gets
// its attributes back, so that it excludes the same users as before. Existing directories do not change.
func (t *restoreTarget) makeParents(ctx context.Context, dir string) error {
	if _, err := t.volume.Stat(dir); dir == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.makeParents(ctx, path.Dir(dir)); err != nil {
		return err
	}
	attributes := t.ancestors[dir]
	if attributes == nil {
		return t.volume.MkdirAll(dir, t.mode)
	}
	if err := t.volume.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) { // another restore was faster
		return nil
	} else if err != nil {
		return err
	}
	n, err := t.directory(dir)
	if err != nil {
		return err
	}
	return n.setAttributes(ctx, attributes)
}

func (t *restoreTarget) makeEmptyDirectory(ctx context.Context, dir string) error {
	v := t.volume
	if err := t.makeParents(ctx, path.Dir(dir)); err != nil {
		return err
	}
	if err := v.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	entries, err := v.ReadDir(dir)
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return dir != "." || e.Name() != client.SnapshotsDir }) {
		return ashlar.E("restore", ashlar.NotEmpty, v.Name()+":"+path.Join("/", dir), errors.New("the directory is not empty; restore into a new directory"))
	}
	return err
}

type volumeNode struct {
	fs     *file.FS
	inode  ashlar.Inode
	kind   ashlar.FileType
	handle *file.Handle // of a regular file
	size   uint64       // that the file must have at the end
}

func (n *volumeNode) create(ctx context.Context, r *Record) (node, error) {
	m := &wire.Make{Parent: n.inode, Name: r.Name, Type: r.Type, Mode: 0o700, Rdev: r.Rdev, Exclusive: true}
	switch r.Type {
	case ashlar.TypeFile:
		h, _, err := n.fs.Create(ctx, superuser, m, file.Write)
		if err != nil {
			return nil, err
		}
		return &volumeNode{fs: n.fs, inode: h.Inode(), kind: r.Type, handle: h, size: r.Size}, nil
	case ashlar.TypeSymlink:
		m.Mode, m.Target = ashlar.ModePerm, r.Target
	}
	a, err := n.fs.Make(ctx, superuser, m)
	if errors.Is(err, ashlar.Exist) && r.Type == ashlar.TypeDir && r.Name == client.SnapshotsDir && n.inode == n.fs.Root() {
		if a, err = n.fs.Lookup(ctx, superuser, n.inode, r.Name); err == nil && a.Type != ashlar.TypeDir {
			err = ashlar.E("restore", ashlar.NotDir, r.Name, nil)
		}
	}
	return &volumeNode{fs: n.fs, inode: a.Inode, kind: r.Type}, err
}

func (n *volumeNode) link(ctx context.Context, name string, old node) error {
	_, err := n.fs.Link(ctx, superuser, old.(*volumeNode).inode, n.inode, name)
	return err
}

func (n *volumeNode) write(ctx context.Context, r *Record) error {
	switch r.Kind {
	case Resize:
		n.size = r.Size
		return n.handle.Truncate(ctx, r.Size)
	case Zero:
		return n.handle.Zero(ctx, r.Offset, r.Size, true)
	}
	if fit, err := n.handle.Room(ctx, r.Offset, r.Size); err != nil {
		return err
	} else if fit < r.Size {
		return ashlar.E("write", ashlar.Quota, "", nil)
	}
	return n.handle.WriteAt(ctx, r.Data, r.Offset)
}

// setAttributes sets the owner first, because that clears the setuid bit and the capabilities.
func (n *volumeNode) setAttributes(ctx context.Context, r *Record) error {
	if err := n.extend(ctx); err != nil {
		return err
	}
	a, err := n.fs.SetAttr(ctx, superuser, &wire.SetAttr{Inode: n.inode, Valid: wire.SetUID | wire.SetGID, UID: r.UID, GID: r.GID})
	if err == nil && a.Flags&ashlar.NoXattrs == 0 {
		err = n.removeXattrs(ctx, r.Xattrs)
	}
	if err != nil {
		return err
	}
	for _, x := range r.Xattrs {
		if err := n.fs.SetXattr(ctx, superuser, n.inode, x.Name, x.Value, 0); err != nil {
			return fmt.Errorf("extended attribute %q: %w", x.Name, err)
		}
	}
	m := &wire.SetAttr{Inode: n.inode, Valid: wire.SetAtime | wire.SetMtime, Mode: r.Mode, Atime: r.Atime, Mtime: r.Mtime}
	if n.kind != ashlar.TypeSymlink {
		m.Valid |= wire.SetMode
	}
	_, err = n.fs.SetAttr(ctx, superuser, m)
	return err
}

// removeXattrs removes old and inherited extended attributes, except those with a name in keep.
func (n *volumeNode) removeXattrs(ctx context.Context, keep []Xattr) error {
	names, err := n.fs.ListXattr(ctx, superuser, n.inode)
	for _, name := range names {
		if err == nil && !slices.ContainsFunc(keep, func(x Xattr) bool { return x.Name == name }) {
			err = n.fs.RemoveXattr(ctx, superuser, n.inode, name)
		}
	}
	return err
}

// extend gives a file that ends with a hole its size. Other files get their size from their data.
func (n *volumeNode) extend(ctx context.Context) error {
	if n.handle == nil || n.handle.Attr().Size == n.size {
		return nil
	}
	return n.handle.Truncate(ctx, n.size)
}

func (n *volumeNode) close(ctx context.Context) error {
	if n.handle == nil {
		return nil
	}
	err := errors.Join(n.extend(ctx), n.handle.Close(ctx))
	n.handle = nil // a restore keeps the nodes of all files that have several names
	return err
}
