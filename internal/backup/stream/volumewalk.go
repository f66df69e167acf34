package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inodeMask removes the partition from an inode number. The rest is the same in all snapshots of a volume.
const inodeMask = 1<<(64-ashlar.PartitionBits) - 1

const entriesPerRequest = 1024

// superuser reads and writes files regardless of their permissions, as far as the client's key allows.
var superuser = ashlar.Cred{Checked: true}

// treeWalk produces the records of a volume snapshot.
type treeWalk struct {
	*pipeline
	*VolumeSource
	filter    *volumeFilter
	unsent    map[ashlar.Inode]uint32 // for each file that was sent, the number of names still to come
	originals originals

	entered []ashlar.Inode // unchanged directories that have become part of a bucket
}

// eachEntry calls f for the entries of a directory, in an order that is fixed in a snapshot.
func eachEntry(ctx context.Context, fs *file.FS, dir ashlar.Inode, f func(*wire.DirEntry) error) error {
	var listing file.Listing
	for m := (&wire.Readdir{Inode: dir, Limit: entriesPerRequest, Plus: true}); ; {
		reply, err := fs.ReadOn(ctx, superuser, &listing, m)
		if err != nil {
			return err
		}
		for i := range reply.Entries {
			if err := f(&reply.Entries[i]); err != nil {
				return err
			}
			m.Cookie = reply.Entries[i].Cookie
		}
		if reply.EOF {
			return nil
		}
	}
}

func (w *treeWalk) entries(ctx context.Context, dir ashlar.Inode) error {
	err := eachEntry(ctx, w.fs, dir, func(e *wire.DirEntry) error { return w.entry(ctx, dir, e.Name, e.Attr) })
	if b := w.toBuckets.byRoot[dir&inodeMask]; b != nil && err == nil {
		return w.newBucket(ctx, b)
	}
	return err
}

// entry is addName for a name that is not excluded.
func (w *treeWalk) entry(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) error {
	if excluded, err := w.filter.excludes(ctx, dir, name, a); err != nil || excluded {
		return err
	}
	return w.addName(ctx, dir, name, a)
}

// addName adds a name of the newer snapshot. If its inode is new, it adds the inode and all below it.
func (w *treeWalk) addName(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) error {
	r := Record{Kind: Link, Inode: a.Inode & inodeMask, Dir: dir & inodeMask, Name: name, Type: a.Type}
	if w.unsent[a.Inode] > 0 {
		if w.unsent[a.Inode]--; w.unsent[a.Inode] == 0 {
			delete(w.unsent, a.Inode)
		}
		return w.addRecord(ctx, r)
	}
	if !w.header.Full() {
		if old, err := w.exists(ctx, w.from, a.Inode); err != nil {
			return err
		} else if old && a.Type == ashlar.TypeDir {
			return cmp.Or(w.addRecord(ctx, r), w.noteMove(ctx, a.Inode))
		} else if old {
			return w.addRecord(ctx, r)
		}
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
		err = w.newFile(ctx, a)
	}
	if err != nil {
		return err
	}
	return w.attributes(ctx, w.next(), a)
}

func (w *treeWalk) reader(ctx context.Context, ino ashlar.Inode) func([]byte, uint64) error {
	return func(b []byte, offset uint64) error {
		return w.withFile(ctx, ino, func(h *file.Handle) error {
			n, err := h.ReadAt(ctx, b, offset)
			if err == nil && n < len(b) {
				return io.ErrUnexpectedEOF
			} else if isUnreadable(err) && !w.enabled {
				return fmt.Errorf("cannot read %s: %w", w.pathOf(ctx, ino), err)
			}
			return err
		})
	}
}

// data adds the contents of a file from an offset on, where the receiver has zeros. It asks for the
// holes only of a file that needs several reads.
func (w *treeWalk) data(ctx context.Context, number uint64, a ashlar.Attr, from uint64) error {
	item, read := Record{At: Position{Item: number}, Inode: a.Inode & inodeMask}, w.reader(ctx, a.Inode)
	if a.Size-from <= DataMax || number < w.start.Item {
		return w.addRange(ctx, item, from, a.Size, false, read)
	}
	return w.withFile(ctx, a.Inode, func(h *file.Handle) error {
		for end := from; ; {
			start, next, err := nextData(ctx, h, end)
			if w.enabled && isUnreadable(err) { // the reads find the lost parts
				return w.addRange(ctx, item, end, a.Size, false, read)
			} else if end = next; err != nil || start == end {
				return err
			}
			if err := w.addRange(ctx, item, start, end, false, read); err != nil {
				return err
			}
		}
	})
}

// nextData returns the first run of data from an offset on. The run is empty if there is none.
func nextData(ctx context.Context, h *file.Handle, offset uint64) (start, end uint64, err error) {
	start, found, err := h.Seek(ctx, offset, false)
	if err != nil || !found {
		return 0, 0, err
	}
	if end, found, err = h.Seek(ctx, start, true); err == nil && !found {
		err = io.ErrUnexpectedEOF
	}
	return start, end, err
}

func (w *treeWalk) withFile(ctx context.Context, ino ashlar.Inode, f func(*file.Handle) error) error {
	h, err := w.fs.Open(ctx, superuser, ino, file.Read)
	if err != nil {
		return err
	}
	return errors.Join(f(h), h.Close(ctx))
}

func (w *treeWalk) attributes(ctx context.Context, item uint64, a ashlar.Attr) error {
	return w.add(ctx, item, func() ([]*Record, error) {
		first := &Record{
			Kind: Attributes, At: Position{Item: item}, Inode: a.Inode & inodeMask, Type: a.Type, Mode: a.Mode,
			UID: a.UID, GID: a.GID, Nlink: a.Nlink, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime,
		}
		records, last := []*Record{first}, first
		saved, err := w.savedObject(ctx, &w.toBuckets, a.Inode)
		if err != nil {
			return nil, err
		}
		if saved.Entries > 0 && !w.header.Full() { // each entry may have several names
			first.Nlink += wire.EntryNamesMax * saved.Entries
		}
		xattrs, err := w.xattrs(ctx, a, saved.Value)
		if err != nil {
			return nil, err
		}
		for _, x := range xattrs {
			if len(last.Xattrs) == XattrsPerRecord {
				first.More++
				last = &Record{Kind: MoreXattrs, At: Position{item, uint64(first.More)}, Inode: first.Inode}
				records = append(records, last)
			}
			last.Xattrs = append(last.Xattrs, x)
		}
		return records, nil
	})
}

// xattrs returns the extended attributes of an inode in order of name. saved, unless empty, is its S3 state.
func (w *treeWalk) xattrs(ctx context.Context, a ashlar.Attr, saved []byte) (all []Xattr, err error) {
	var names []string
	if a.Flags&ashlar.NoXattrs == 0 {
		if names, err = w.fs.ListXattr(ctx, superuser, a.Inode); err != nil {
			return nil, err
		}
	}
	if len(saved) > 0 {
		names = append(slices.Clone(names), wire.SavedObjectXattr)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		value := saved
		if name == wire.SavedBucketXattr {
			value = []byte(IndirectCopy)
		} else if name != wire.SavedObjectXattr || len(saved) == 0 {
			if value, err = w.fs.GetXattr(ctx, superuser, a.Inode, name); err != nil {
				return nil, err
			}
		}
		all = append(all, Xattr{name, value})
	}
	return all, nil
}
