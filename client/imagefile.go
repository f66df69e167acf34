package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fileDevice is a file used as an image. Mounts may read and write it, too: both
// sides see each other's changes at once, as two mounts do.
type fileDevice struct {
	v        *Volume
	path     string // under which it was opened; empty for a temporary snapshot
	h        *file.Handle
	readOnly bool
	size     atomic.Uint64
	ctx      context.Context // ends with the ownership
	end      context.CancelCauseFunc
	gate     sync.RWMutex // held shared by whatever writes
}

// openFileImage opens a file of a volume as an image.
func (c *Client) openFileImage(ctx context.Context, volume, path string, o OpenImage) (*Image, error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return nil, err
	}
	name := volume + ":/" + Clean(path)
	a, err := v.findImageFile(ctx, Clean(path))
	if err != nil {
		return nil, pathError("open image", name, err)
	}
	i := &Image{c: c, inode: a.Inode, live: !wire.InSnapshot(a.Inode), info: ImageInfo{
		Pool: v.fs.Volume().Pool, Name: name, UUID: c.fileUUID(a.Inode), BlockSize: fileBlock, Inode: a.Inode,
	}}
	if err := o.check(i.info.UUID, name); err != nil {
		return nil, err
	}
	if !o.ReadOnly {
		if i.owner, err = c.ownImage(ctx, i.info.UUID, name, o.Wait); err != nil {
			return nil, err
		}
	}
	if err := i.openFile(ctx, v, Clean(path), o.ReadOnly); err != nil {
		if i.owner != nil {
			err = errors.Join(err, unlock(i.owner))
		}
		return nil, err
	}
	return i, nil
}

// openFile opens the data of an image that is a file in a volume.
func (i *Image) openFile(ctx context.Context, v *Volume, path string, readOnly bool) error {
	d := &fileDevice{v: v, path: path, readOnly: readOnly}
	d.ctx, d.end = context.WithCancelCause(context.Background())
	flags := file.Read | file.Direct
	if !readOnly {
		flags |= file.Write | file.Through
	}
	i.d = d
	session, err := i.session(ctx)
	if err == nil {
		d.h, err = v.fs.Open(ctx, v.cred, i.inode, flags)
	}
	if err == nil {
		d.size.Store(d.h.Attr().Size / fileBlock * fileBlock)
		i.info.Size = d.size.Load()
		if err = i.c.keepImage(i, session); err != nil {
			err = errors.Join(err, d.h.Close(ctx))
		}
	}
	return err
}

// findImageFile resolves the path of a file that is used as an image. It follows only the symbolic links of root
// and of the caller. Gateways open the path again and again as root, so another user's link could make them
// serve any file of the volume.
func (v *Volume) findImageFile(ctx context.Context, name string) (ashlar.Attr, error) {
	p, err := v.resolveChecked(ctx, name, true, func(name string, link *ashlar.Attr) error {
		if link.UID == 0 || link.UID == v.cred.UID {
			return nil
		}
		return ashlar.E("", ashlar.Invalid, name, fmt.Errorf("the path contains a symbolic link owned by user %d; specify the target of the link instead", link.UID))
	})
	if err == nil && !p.exists {
		err = refuse(ashlar.NotExist)
	}
	return p.attr, err
}

// fileBlock is the size of a logical block of a file used as an image.
const fileBlock = 512

// fileUUID is the identity of a file as an image: the same for as long as there
// is the file, whatever it is called.
func (c *Client) fileUUID(ino ashlar.Inode) string {
	cluster, _ := c.conn.Cluster()
	h := sha256.Sum256(binary.LittleEndian.AppendUint64(append([]byte("file as an image"), cluster[:]...), uint64(ino)))
	return formatUUID([16]byte(h[:16]), 8)
}

func (d *fileDevice) Size() uint64           { return d.size.Load() }
func (d *fileDevice) BlockSize() uint32      { return fileBlock }
func (d *fileDevice) Resized(size uint64)    { d.size.Store(size) }
func (d *fileDevice) Ended() <-chan struct{} { return d.ctx.Done() }

func (d *fileDevice) End() {
	d.end(ashlar.E("image", ashlar.NoSession, "", errLockLost))
}

func (d *fileDevice) Close(ctx context.Context) error {
	d.gate.Lock()
	defer d.gate.Unlock()
	d.end(ashlar.E("image", ashlar.Canceled, "", os.ErrClosed))
	return d.h.Close(ctx)
}

func (d *fileDevice) check(op string, off, n uint64) error {
	if size := d.size.Load(); off > size || n > size-off {
		return ashlar.E(op, ashlar.Range, "", fmt.Errorf("the range of %d bytes at offset %d extends past the image size of %d bytes", n, off, size))
	}
	return nil
}

// answer returns the result of a request. A request that has succeeded still fails if the device is not usable.
func (d *fileDevice) answer(ctx context.Context, err error) error {
	if err == nil {
		err = d.checkPath(ctx)
	}
	if d.ctx.Err() != nil {
		return context.Cause(d.ctx)
	}
	return err
}

// usable fails if the session has expired, or the file was deleted or replaced.
func (d *fileDevice) usable(ctx context.Context) error { return d.answer(ctx, nil) }

// checkPath fails if the path leads to another file, or the file has no name. A file that was only renamed
// stays usable. The check reads the cache: a change of these names must first recall their leases.
func (d *fileDevice) checkPath(ctx context.Context) error {
	if d.path == "" {
		return nil
	}
	v := d.v.WithCred(ashlar.Cred{Checked: true})
	a, err := v.find(ctx, d.path, true)
	if kind := ashlar.KindOf(err); kind == ashlar.NotExist || kind == ashlar.NotDir {
		a, err = v.fs.GetAttr(ctx, v.cred, d.h.Inode())
	}
	if err == nil && (a.Inode != d.h.Inode() || a.Nlink == 0) {
		err = ashlar.E("use image", ashlar.Stale, v.Name()+":/"+d.path, errors.New("the file was deleted or replaced; move it back, or serve the path again"))
	}
	return err
}

func (d *fileDevice) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if err := d.check("read", off, uint64(len(p))); err != nil {
		return err
	}
	n, err := d.h.ReadAt(ctx, p, off)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	clear(p[n:]) // it was cut short meanwhile
	return d.answer(ctx, err)
}

// change runs f, which changes the file, unless the image is lost or closed.
func (d *fileDevice) change(op string, off, n uint64, f func(context.Context) error) error {
	if d.readOnly {
		return ashlar.E(op, ashlar.ReadOnly, "", nil)
	}
	if err := d.check(op, off, n); err != nil {
		return err
	}
	d.gate.RLock()
	defer d.gate.RUnlock()
	if err := d.usable(d.ctx); err != nil {
		return err
	}
	return d.answer(d.ctx, f(d.ctx))
}

// WriteAt implements device. What is written is in the object when it returns.
func (d *fileDevice) WriteAt(_ context.Context, p []byte, off uint64, sync bool) error {
	return d.change("write", off, uint64(len(p)), func(ctx context.Context) error { return d.write(ctx, p, off, sync) })
}

func (d *fileDevice) write(ctx context.Context, p []byte, off uint64, sync bool) error {
	if err := d.dropPrivileges(ctx, uint64(len(p))); err != nil {
		return err
	}
	err := d.h.WriteAt(ctx, p, off)
	if err == nil && sync {
		err = d.h.Sync(ctx, true)
	}
	return err
}

// dropPrivileges prepares a change of n bytes.
func (d *fileDevice) dropPrivileges(ctx context.Context, n uint64) error {
	if n == 0 {
		return nil
	}
	return d.h.DropPrivileges(ctx, d.v.cred, 0, 0)
}

func (d *fileDevice) CompareAndWrite(ctx context.Context, old, new []byte, off uint64) (equal bool, err error) {
	if len(old) != len(new) || d.readOnly {
		return false, ashlar.E("compare and write", ashlar.Invalid, "", nil)
	}
	d.gate.Lock()
	defer d.gate.Unlock()
	is := make([]byte, len(old))
	if err := d.ReadAt(ctx, is, off); err != nil || !bytes.Equal(is, old) {
		return false, err
	}
	return true, d.answer(d.ctx, d.write(d.ctx, new, off, false))
}

func (d *fileDevice) Zero(_ context.Context, off, n uint64) error {
	return d.change("zero", off, n, func(ctx context.Context) error {
		if err := d.dropPrivileges(ctx, n); err != nil {
			return err
		}
		return d.h.Zero(ctx, off, n, true)
	})
}

func (d *fileDevice) Sync(ctx context.Context) error { return d.answer(ctx, d.h.Sync(ctx, true)) }

func (d *fileDevice) Data(ctx context.Context, off, n uint64) (runs [][2]uint64, err error) {
	if err := d.check("data", off, n); err != nil {
		return nil, err
	}
	for end := off + n; off < end; {
		from, found, err := d.h.Seek(ctx, off, false)
		if err != nil || !found || from >= end {
			return runs, d.answer(ctx, err)
		}
		to, _, err := d.h.Seek(ctx, from, true)
		if err != nil {
			return nil, err
		}
		off = min(to, end)
		runs = append(runs, [2]uint64{from, off})
	}
	return runs, d.usable(ctx)
}
