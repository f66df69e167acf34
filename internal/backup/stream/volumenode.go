package stream

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// volumeNode is a file or directory of a volume that receives records.
type volumeNode struct {
	fs     *file.FS
	inode  ashlar.Inode
	kind   ashlar.FileType
	handle *file.Handle // of a regular file
	size   uint64       // that the file must have at the end
	// created, unless nil, records the entries that are created in and below this directory.
	created *creations
}

func (n *volumeNode) create(ctx context.Context, r *Record) (node, error) {
	m := &wire.Make{Parent: n.inode, Name: r.Name, Type: r.Type, Mode: 0o700, Rdev: r.Rdev, Exclusive: true}
	switch r.Type {
	case ashlar.TypeFile:
		h, _, err := n.fs.Create(ctx, superuser, m, file.Write)
		if err != nil {
			return nil, err
		}
		n.created.add(n, r.Name, h.Inode())
		return &volumeNode{fs: n.fs, inode: h.Inode(), kind: r.Type, handle: h, size: r.Size}, nil
	case ashlar.TypeSymlink:
		m.Mode, m.Target = ashlar.ModePerm, r.Target
	}
	a, err := n.fs.Make(ctx, superuser, m)
	if err == nil {
		n.created.add(n, r.Name, a.Inode)
	} else if errors.Is(err, ashlar.Exist) && r.Type == ashlar.TypeDir && r.Name == client.SnapshotsDir && n.inode == n.fs.Root() {
		if a, err = n.fs.Lookup(ctx, superuser, n.inode, r.Name); err == nil && a.Type != ashlar.TypeDir {
			err = ashlar.E("restore", ashlar.NotDir, r.Name, nil)
		}
	}
	return &volumeNode{fs: n.fs, inode: a.Inode, kind: r.Type, created: n.created}, err
}

// makePrivate closes an existing directory like a new one, until it gets its attributes. A key that
// squashes root cannot take a directory from its owner.
func (n *volumeNode) makePrivate(ctx context.Context) error {
	m := &wire.SetAttr{Inode: n.inode, Valid: wire.SetMode, Mode: 0o700}
	if !n.fs.Rights().Squash {
		m.Valid |= wire.SetUID
	}
	if _, err := n.fs.SetAttr(ctx, superuser, m); err != nil {
		return fmt.Errorf("cannot make the target directory private: %w", err)
	}
	return n.fs.Sync(ctx)
}

func (n *volumeNode) open(ctx context.Context, r *Record) (node, error) {
	if r.Name == "." {
		return n, n.makePrivate(ctx)
	}
	a, err := n.fs.Lookup(ctx, superuser, n.inode, r.Name)
	if err != nil {
		return nil, err
	}
	if a.Type != r.Type {
		return nil, errOtherType
	}
	c := &volumeNode{fs: n.fs, inode: a.Inode, kind: a.Type, size: r.Size}
	if a.Type == ashlar.TypeFile {
		c.handle, err = n.fs.Open(ctx, superuser, a.Inode, file.Read|file.Write)
	}
	return c, err
}

func stampOf(a ashlar.Attr) stamp { return newStamp(a.Type, a.Mode, a.UID, a.GID, a.Size, a.Mtime) }

func (n *volumeNode) stat(ctx context.Context, name string) (stamp, error) {
	a, err := n.fs.Lookup(ctx, superuser, n.inode, name)
	return stampOf(a), err
}

func (n *volumeNode) keeps(have, want stamp) bool { return have == want }

func (n *volumeNode) read(ctx context.Context, name string) ([]byte, error) {
	c, err := n.open(ctx, &Record{Name: name, Type: ashlar.TypeFile})
	if err != nil {
		return nil, err
	}
	h, b := c.(*volumeNode).handle, make([]byte, bufferMax)
	size, err := h.ReadAt(ctx, b, 0)
	return b[:size], errors.Join(err, h.Close(ctx))
}

func (n *volumeNode) walk(ctx context.Context, dir string, visit func(string, stamp) bool) error {
	return eachEntry(ctx, n.fs, n.inode, func(e *wire.DirEntry) error {
		if name := path.Join(dir, e.Name); visit(name, stampOf(e.Attr)) {
			return (&volumeNode{fs: n.fs, inode: e.Inode}).walk(ctx, name, visit)
		}
		return nil
	})
}

func (n *volumeNode) names(ctx context.Context) (names []string, err error) {
	reply, err := n.fs.ReadOn(ctx, superuser, new(file.Listing), &wire.Readdir{Inode: n.inode, Limit: entriesPerRequest})
	if err != nil {
		return nil, err
	}
	for _, e := range reply.Entries {
		if e.Name != client.SnapshotsDir || n.inode != n.fs.Root() {
			names = append(names, e.Name)
		}
	}
	return names, nil
}

// resolve returns the inode at a path below this directory.
func (n *volumeNode) resolve(ctx context.Context, name string) (ashlar.Inode, error) {
	ino := n.inode
	for component := range strings.SplitSeq(name, "/") {
		a, err := n.fs.Lookup(ctx, superuser, ino, component)
		if err != nil {
			return 0, err
		}
		ino = a.Inode
	}
	return ino, nil
}

func (n *volumeNode) link(ctx context.Context, old string, dir node, name string) error {
	ino, err := n.resolve(ctx, old)
	if err == nil {
		_, err = n.fs.Link(ctx, superuser, ino, dir.(*volumeNode).inode, name)
	}
	return err
}

func (n *volumeNode) rename(ctx context.Context, name string, dir node, newName string) error {
	m := &wire.Rename{OldParent: n.inode, OldName: name, NewParent: dir.(*volumeNode).inode, NewName: newName, Flags: wire.RenameNoReplace}
	_, _, err := n.fs.Rename(ctx, superuser, m)
	return err
}

func (n *volumeNode) remove(ctx context.Context, name string, isDir bool) error {
	_, err := n.fs.Remove(ctx, superuser, n.inode, name, isDir)
	return err
}

// claim waits for the session of a killed restore to expire.
func (n *volumeNode) claim(ctx context.Context) ([]byte, error) {
	waiting, stop := context.WithTimeout(ctx, lockWait)
	defer stop()
	err := n.handle.WaitLock(waiting, wire.Lock{Class: wire.LockFlock, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd})
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return nil, errOtherRestore
	} else if err != nil {
		return nil, err
	}
	a, err := n.fs.GetAttr(ctx, superuser, n.inode)
	if err != nil || a.Size == 0 {
		return nil, err
	}
	b := make([]byte, min(a.Size, journalMax))
	size, err := n.handle.ReadAt(ctx, b, 0)
	n.size = a.Size
	return b[:size], err
}

func (n *volumeNode) checkOwner(ctx context.Context) error {
	a, err := n.fs.GetAttr(ctx, superuser, n.inode)
	if err == nil && a.UID != 0 && !n.fs.Rights().Squash {
		return errOtherOwner
	}
	return err
}

func (n *volumeNode) sync(ctx context.Context) error {
	if n.handle != nil {
		return n.handle.Sync(ctx, false)
	}
	return n.fs.Sync(ctx)
}

func (n *volumeNode) write(ctx context.Context, r *Record) error {
	switch r.Kind {
	case Resize:
		n.size = r.Size
		return n.handle.Truncate(ctx, r.Size)
	case Zero:
		return n.handle.Zero(ctx, r.Offset, r.Size, true)
	}
	if fit, err := n.handle.FitQuota(ctx, r.Offset, r.Size); err != nil {
		return err
	} else if fit < r.Size {
		return ashlar.E("write", ashlar.Quota, "", nil)
	}
	n.size = max(n.size, r.Offset+r.Size)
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
	for _, x := range r.Xattrs {
		if x.Name == wire.BucketACLXattr && err == nil { // the directory of a bucket loses it when its mode is set
			err = n.fs.SetXattr(ctx, superuser, n.inode, x.Name, x.Value, 0)
		}
	}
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
	n.handle = nil
	return err
}
