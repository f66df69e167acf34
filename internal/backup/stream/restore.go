package stream

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RestoreVolume writes a full stream of a volume into a directory of a volume. The directory must
// be empty or not exist.
func RestoreVolume(ctx context.Context, c *client.Client, src Source, volume, dir string) error {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	v, dir = v.WithContext(ctx).WithCred(superuser), client.Clean(dir)
	if err := errors.Join(v.MkdirAll(path.Dir(dir), 0o755), v.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	var info fs.FileInfo
	entries, err := v.ReadDir(dir)
	if err == nil {
		info, err = v.Stat(dir)
	}
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		return ashlar.E("restore", ashlar.NotEmpty, volume+":"+path.Join("/", dir), errors.New("the directory is not empty; restore into a new directory"))
	}
	for _, name := range []string{"system.posix_acl_default", "system.posix_acl_access"} { // new files must inherit no ACL
		if err := v.RemoveXattr(dir, name); err != nil && !errors.Is(err, ashlar.NoAttr) {
			return err
		}
	}
	if err := v.Sync(); err != nil {
		return err
	}
	files, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return err
	}
	if err := build(ctx, src, &volumeNode{fs: files, inode: info.Sys().(*ashlar.Attr).Inode, kind: ashlar.TypeDir}); err != nil {
		return err
	}
	return files.Sync(ctx)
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
	if n.handle != nil && n.handle.Attr().Size != n.size { // the file ends with a hole
		if err := n.handle.Truncate(ctx, n.size); err != nil {
			return err
		}
	}
	if _, err := n.fs.SetAttr(ctx, superuser, &wire.SetAttr{Inode: n.inode, Valid: wire.SetUID | wire.SetGID, UID: r.UID, GID: r.GID}); err != nil {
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
	_, err := n.fs.SetAttr(ctx, superuser, m)
	return err
}

func (n *volumeNode) close(ctx context.Context) error {
	if n.handle == nil {
		return nil
	}
	return n.handle.Close(ctx)
}

func checkFullImage(h Header) error {
	if !h.Image || !h.Full() {
		return ashlar.E("restore", ashlar.Invalid, h.Name, errors.New("only a full stream of an image can be restored as an image"))
	}
	return nil
}

// RestoreImage writes a full stream of an image to a new image. The image has a temporary name
// until it is complete. It gets a snapshot with the name of the stream's snapshot.
func RestoreImage(ctx context.Context, c *client.Client, src Source, name string) error {
	h, temporary := src.Header(), name+client.ImageIncoming
	if err := checkFullImage(h); err != nil {
		return err
	}
	if _, err := c.Image(ctx, name); err == nil {
		return ashlar.E("restore", ashlar.Exist, name, errors.New("the image exists; restore under another name"))
	} else if !errors.Is(err, ashlar.NotExist) {
		return err
	}
	if _, err := c.CreateImage(ctx, temporary, client.CreateImage{Size: h.Size, BlockSize: h.BlockSize}); errors.Is(err, ashlar.Exist) {
		return ashlar.E("restore", ashlar.Exist, temporary, errors.New("another restore or import uses this temporary image; if none is running, delete the image"))
	} else if err != nil {
		return err
	}
	err := fillImage(ctx, c, src, temporary)
	if err == nil {
		err = c.SnapshotImage(ctx, temporary+"@"+h.To.Name)
	}
	if err != nil {
		return errors.Join(err, c.DeleteImage(ctx, temporary, true))
	}
	return c.RenameImage(ctx, temporary, name)
}

func fillImage(ctx context.Context, c *client.Client, src Source, name string) error {
	image, err := c.OpenImage(ctx, name, client.OpenImage{})
	if err != nil {
		return err
	}
	size := image.Size()
	var written uint64 // the end of the data so far
	// The stream may pass through other sizes. The image keeps its final size, and drops what lies beyond.
	err = src.Send(ctx, Position{}, func(r *Record) error {
		start, end := r.Offset, min(r.Offset+r.Size, size)
		if r.Kind == Resize {
			start, end, written = r.Size, written, min(written, r.Size)
		} else if r.Kind != Data && r.Kind != Zero {
			return errOrder
		}
		switch {
		case start >= end:
			return nil
		case r.Kind == Data:
			written = max(written, end)
			return image.WriteAt(ctx, r.Data[:end-start], start, false)
		}
		return image.Zero(ctx, start, end-start)
	})
	return errors.Join(err, image.Close(ctx))
}
