package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inodeMask removes the partition from an inode number. The rest is the same in all snapshots of a volume.
const inodeMask = 1<<52 - 1

const entriesPerRequest = 1024

// superuser reads and writes files regardless of their permissions, as far as the client's key allows.
var superuser = ashlar.Cred{Checked: true}

// TreeSource is the full stream of a directory tree that does not change, such as a snapshot.
type TreeSource struct {
	fs     *file.FS
	root   ashlar.Inode
	header Header
}

// Header implements [Source].
func (s *TreeSource) Header() Header { return s.header }

// Send implements [Source].
func (s *TreeSource) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	return runPipeline(ctx, start, emit, func(ctx context.Context, p *pipeline) error {
		root, err := s.fs.GetAttr(ctx, superuser, s.root)
		if err != nil {
			return err
		}
		w := &treeWalk{pipeline: p, fs: s.fs, unsent: map[ashlar.Inode]uint32{}}
		if err := w.entries(ctx, root.Inode); err != nil {
			return err
		}
		return w.attributes(ctx, root)
	})
}

type treeWalk struct {
	*pipeline
	fs     *file.FS
	unsent map[ashlar.Inode]uint32 // for each file that was sent, the number of names still to come
}

func (w *treeWalk) entries(ctx context.Context, dir ashlar.Inode) error {
	var listing file.Listing
	for m := (&wire.Readdir{Inode: dir, Limit: entriesPerRequest, Plus: true}); ; {
		reply, err := w.fs.ReadOn(ctx, superuser, &listing, m)
		if err != nil {
			return err
		}
		for i := range reply.Entries {
			e := &reply.Entries[i]
			if err := w.entry(ctx, dir, e.Name, e.Attr); err != nil {
				return err
			}
			m.Cookie = e.Cookie
		}
		if reply.EOF {
			return nil
		}
	}
}

func (w *treeWalk) entry(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) error {
	r := Record{Kind: Link, Inode: a.Inode & inodeMask, Dir: dir & inodeMask, Name: name, Type: a.Type}
	if w.unsent[a.Inode] > 0 {
		if w.unsent[a.Inode]--; w.unsent[a.Inode] == 0 {
			delete(w.unsent, a.Inode)
		}
		return w.addRecord(ctx, r)
	}
	if a.Type != ashlar.TypeDir && a.Nlink > 1 {
		w.unsent[a.Inode] = a.Nlink - 1
	}
	r.Kind, r.Rdev, r.At.Item = Create, a.Rdev, w.next()
	err := w.add(ctx, r.At.Item, func() (_ []*Record, err error) {
		switch a.Type {
		case ashlar.TypeSymlink:
			r.Target, err = w.fs.Readlink(ctx, superuser, a.Inode)
		case ashlar.TypeFile:
			r.Size = a.Size
		}
		return []*Record{&r}, err
	})
	switch {
	case err != nil:
	case a.Type == ashlar.TypeDir:
		err = w.entries(ctx, a.Inode)
	case a.Type == ashlar.TypeFile && a.Size > 0:
		err = w.data(ctx, a)
	}
	if err != nil {
		return err
	}
	return w.attributes(ctx, a)
}

// data adds the contents of a file. It asks for the holes only of a file that needs several reads.
func (w *treeWalk) data(ctx context.Context, a ashlar.Attr) error {
	item := Record{At: Position{Item: w.next()}, Inode: a.Inode & inodeMask}
	read := func(b []byte, offset uint64) error {
		return w.withFile(ctx, a.Inode, func(h *file.Handle) error {
			n, err := h.ReadAt(ctx, b, offset)
			if err == nil && n < len(b) {
				return io.ErrUnexpectedEOF
			}
			return err
		})
	}
	if a.Size <= DataMax || item.At.Item < w.start.Item {
		return w.addRange(ctx, item, 0, a.Size, false, read)
	}
	return w.withFile(ctx, a.Inode, func(h *file.Handle) error {
		for end := uint64(0); ; {
			start, found, err := h.Seek(ctx, end, false)
			if err != nil || !found {
				return err
			}
			if end, found, err = h.Seek(ctx, start, true); err != nil {
				return err
			} else if !found {
				return io.ErrUnexpectedEOF
			}
			if err := w.addRange(ctx, item, start, end, false, read); err != nil {
				return err
			}
		}
	})
}

func (w *treeWalk) withFile(ctx context.Context, ino ashlar.Inode, f func(*file.Handle) error) error {
	h, err := w.fs.Open(ctx, superuser, ino, file.Read)
	if err != nil {
		return err
	}
	return errors.Join(f(h), h.Close(ctx))
}

func (w *treeWalk) attributes(ctx context.Context, a ashlar.Attr) error {
	item := w.next()
	return w.add(ctx, item, func() ([]*Record, error) {
		first := &Record{
			Kind: Attributes, At: Position{Item: item}, Inode: a.Inode & inodeMask, Type: a.Type, Mode: a.Mode,
			UID: a.UID, GID: a.GID, Nlink: a.Nlink, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime,
		}
		records, last := []*Record{first}, first
		if a.Flags&ashlar.NoXattrs != 0 {
			return records, nil
		}
		names, err := w.fs.ListXattr(ctx, superuser, a.Inode)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(slices.Values(names)) {
			value, err := w.fs.GetXattr(ctx, superuser, a.Inode, name)
			if err != nil {
				return nil, err
			}
			if len(last.Xattrs) == XattrsPerRecord {
				first.More++
				last = &Record{Kind: MoreXattrs, At: Position{item, uint64(first.More)}, Inode: first.Inode}
				records = append(records, last)
			}
			last.Xattrs = append(last.Xattrs, Xattr{name, value})
		}
		return records, nil
	})
}

// OpenVolumeSnapshot returns the full stream of the snapshot /.snapshots/NAME of a volume, where
// NAME is to.Name. If to.ID is empty, the snapshot's root directory identifies it.
func OpenVolumeSnapshot(ctx context.Context, c *client.Client, volume string, to Snapshot) (*TreeSource, error) {
	fs, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return nil, err
	}
	root, err := fs.Lookup(ctx, superuser, fs.Root(), client.SnapshotsDir)
	if err == nil {
		root, err = fs.Lookup(ctx, superuser, root.Inode, to.Name)
	}
	if errors.Is(err, ashlar.NotExist) {
		return nil, ashlar.E("send", ashlar.NotExist, volume+"@"+to.Name, errors.New("the volume has no such snapshot"))
	} else if err != nil {
		return nil, err
	}
	to.ID = cmp.Or(to.ID, fmt.Sprintf("%d.%d", root.Inode, root.Gen))
	h := Header{Source: fmt.Sprintf("%v/%d", c.Cluster(), fs.Volume().ID), Name: volume, To: to, Root: root.Inode & inodeMask}
	return &TreeSource{fs, root.Inode, h}, nil
}
