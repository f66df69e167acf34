package stream

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file adds the state directories of buckets to the stream of a volume: see bucketstate.go.

// savedObject returns the S3 state of an inode in a snapshot.
func (w *treeWalk) savedObject(ctx context.Context, set *bucketSet, ino ashlar.Inode) (saved wire.SavedObject, err error) {
	if len(set.list) > 0 {
		err = w.do(ctx, &wire.GetSavedObject{Inode: ino}, &saved)
	}
	return saved, err
}

// stateName returns the first name for a state directory that is free in a bucket's directory.
func (s *VolumeSource) stateName(ctx context.Context, snapshot client.VolumeSnapshot, b *savedBucket) (string, error) {
	for n := 0; ; n++ {
		if _, err := s.fs.Lookup(ctx, superuser, in(snapshot, b.Root), wire.BucketStateName(n)); errors.Is(err, ashlar.NotExist) {
			return wire.BucketStateName(n), nil
		} else if err != nil {
			return "", err
		}
	}
}

// eachEntryPage lists the entries of a bucket that differ between two snapshots, without the excluded keys.
func (w *treeWalk) eachEntryPage(ctx context.Context, b *savedBucket, from, to uint64, f func(*wire.BucketEntryList) error) error {
	excluded, err := w.filter.excludedEntries(ctx, b, to)
	if err != nil {
		return err
	}
	m := wire.ListBucketEntries{Volume: w.fs.Volume().ID, Root: b.Root, From: from, To: to}
	return state.EachBucketEntry(ctx, w.do, m, func(page *wire.BucketEntryList) (bool, error) {
		page.Added, page.Removed = slices.DeleteFunc(page.Added, excluded), slices.DeleteFunc(page.Removed, excluded)
		return true, f(page)
	})
}

// newBucket adds the whole state directory of a bucket in the newer snapshot.
func (w *treeWalk) newBucket(ctx context.Context, b *savedBucket) error {
	name, err := w.stateName(ctx, w.to, b)
	if err != nil {
		return err
	}
	if err := w.addRecord(ctx, Record{Kind: Create, Inode: b.dir(), Dir: b.Root & inodeMask, Name: name, Type: ashlar.TypeDir}); err != nil {
		return err
	}
	if err := w.stateFile(ctx, b, b.file(), []string{BucketStateFile}, b.state); err != nil {
		return err
	}
	if err := w.eachEntryPage(ctx, b, 0, w.to.ID, func(page *wire.BucketEntryList) error { return w.addEntries(ctx, b, page.Added) }); err != nil {
		return err
	}
	return w.stateAttributes(ctx, b)
}

func (w *treeWalk) stateAttributes(ctx context.Context, b *savedBucket) error {
	return w.addRecord(ctx, Record{
		Kind: Attributes, Inode: b.dir(), Type: ashlar.TypeDir, Mode: 0o700, Nlink: 2, Atime: b.Created, Mtime: b.Created, Ctime: b.Created,
		Xattrs: []Xattr{{wire.SavedBucketXattr, []byte(b.Name)}},
	})
}

// stateFile adds a file to a state directory that the volume does not have.
func (w *treeWalk) stateFile(ctx context.Context, b *savedBucket, ino ashlar.Inode, names []string, data []byte) error {
	size := uint64(len(data))
	if err := w.addRecord(ctx, Record{Kind: Create, Inode: ino, Dir: b.dir(), Name: names[0], Type: ashlar.TypeFile, Size: size}); err != nil {
		return err
	}
	err := w.addRange(ctx, Record{At: Position{Item: w.next()}, Inode: ino}, 0, size, false, func(p []byte, offset uint64) error {
		copy(p, data[offset:])
		return nil
	})
	if err != nil {
		return err
	}
	attributes := Record{Kind: Attributes, Inode: ino, Type: ashlar.TypeFile, Mode: 0o600, Nlink: uint32(len(names)), Atime: b.Created, Mtime: b.Created, Ctime: b.Created}
	if err := w.addRecord(ctx, attributes); err != nil {
		return err
	}
	return w.stateLinks(ctx, b, ino, names[1:])
}

func (w *treeWalk) stateLinks(ctx context.Context, b *savedBucket, ino ashlar.Inode, names []string) error {
	for _, name := range names {
		if err := w.addRecord(ctx, Record{Kind: Link, Inode: ino, Dir: b.dir(), Name: name, Type: ashlar.TypeFile}); err != nil {
			return err
		}
	}
	return nil
}

// addEntries adds entries of the newer snapshot to a state directory.
func (w *treeWalk) addEntries(ctx context.Context, b *savedBucket, entries []wire.BucketEntry) error {
	attrs := make([]ashlar.Attr, len(entries))
	err := inParallel(ctx, len(entries), func(ctx context.Context, i int) (err error) {
		if !entries[i].Marker {
			attrs[i], err = w.fs.GetAttr(ctx, superuser, in(w.to, entries[i].Inode))
		}
		return err
	})
	for i := 0; i < len(entries) && err == nil; i++ {
		names, ino := EntryNames(&entries[i]), entries[i].Inode&inodeMask
		if entries[i].Marker {
			err = w.stateFile(ctx, b, ino, names, nil)
			continue
		}
		attrs[i].Nlink += uint32(len(names) - 1)
		if err = w.addName(ctx, b.dir(), names[0], attrs[i]); err == nil {
			err = w.stateLinks(ctx, b, ino, names[1:])
		}
	}
	return err
}

// removeEntries removes entries of the older snapshot from a state directory.
func (w *treeWalk) removeEntries(ctx context.Context, b *savedBucket, entries []wire.BucketEntry) error {
	for _, e := range entries {
		for _, name := range EntryNames(&e) {
			r := Record{Kind: Unlink, Inode: e.Inode & inodeMask, Dir: b.dir(), Name: name, Type: ashlar.TypeFile, Gone: true}
			var err error
			if e.Marker {
				err = w.addRecord(ctx, r)
			} else {
				err = w.unlinkFile(ctx, r)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// bucketChange is a state directory that the older snapshot has. after is nil unless the newer snapshot has it too.
type bucketChange struct {
	before, after    *savedBucket
	oldName, newName string
	touched          bool // the stream changes its entries
}

// removeBuckets adds the Unlink records of all state directories, and returns these directories by their bucket's root.
func (w *treeWalk) removeBuckets(ctx context.Context) (map[ashlar.Inode]*bucketChange, error) {
	changes := map[ashlar.Inode]*bucketChange{}
	for _, b := range w.fromBuckets.list {
		root := ashlar.Attr{Inode: b.Root, Type: ashlar.TypeDir}
		if included, err := w.filter.includedBefore(ctx, root); err != nil {
			return nil, err
		} else if !included {
			continue
		}
		c, err := w.compareBucket(ctx, b)
		if err == nil {
			changes[b.Root], err = c, w.unlinkState(ctx, c)
		}
		if err != nil {
			return nil, err
		}
	}
	return changes, nil
}

func (w *treeWalk) compareBucket(ctx context.Context, b *savedBucket) (c *bucketChange, err error) {
	c = &bucketChange{before: b}
	after := w.toBuckets.byRoot[b.Root&inodeMask]
	if c.oldName, err = w.stateName(ctx, w.from, b); err != nil || after == nil || after.Number != b.Number {
		return c, err
	}
	if stays, err := w.exists(ctx, w.to, b.Root); err != nil || !stays {
		return c, err
	}
	c.after = after
	c.newName, err = w.stateName(ctx, w.to, after)
	return c, err
}

func (w *treeWalk) unlinkState(ctx context.Context, c *bucketChange) (err error) {
	b := c.before
	if c.after == nil {
		err = w.eachEntryPage(ctx, b, 0, w.from.ID, func(page *wire.BucketEntryList) error { return w.removeEntries(ctx, b, page.Added) })
	} else {
		err = w.eachEntryPage(ctx, b, w.from.ID, w.to.ID, func(page *wire.BucketEntryList) error {
			c.touched = c.touched || len(page.Added)+len(page.Removed) > 0
			return w.removeEntries(ctx, b, page.Removed)
		})
	}
	if err == nil && (c.after == nil || !bytes.Equal(b.state, c.after.state)) {
		c.touched = true
		err = w.addRecord(ctx, Record{Kind: Unlink, Inode: b.file(), Dir: b.dir(), Name: BucketStateFile, Type: ashlar.TypeFile, Gone: true})
	}
	if err != nil || c.oldName == c.newName {
		return err
	}
	return w.addRecord(ctx, Record{Kind: Unlink, Inode: b.dir(), Dir: b.Root & inodeMask, Name: c.oldName, Type: ashlar.TypeDir, Gone: c.after == nil})
}

// addBuckets completes the state directories in the directories that both snapshots have. It then sends the
// attributes of all that has become part of a bucket without changing.
func (w *treeWalk) addBuckets(ctx context.Context, changes map[ashlar.Inode]*bucketChange) error {
	for _, b := range w.toBuckets.list {
		old, err := w.exists(ctx, w.from, b.Root)
		if c := changes[b.Root]; err == nil && c != nil && c.after != nil {
			err = w.updateState(ctx, c)
		} else if err == nil && old {
			w.entered, err = append(w.entered, in(w.to, b.Root)), w.newBucket(ctx, b)
		}
		if err != nil {
			return err
		}
	}
	for _, b := range w.fromBuckets.list { // the receiver has changed the modification time of the bucket's directory
		if c := changes[b.Root]; c != nil && c.oldName != c.newName {
			if err := w.resendAttributes(ctx, b.Root, false); err != nil {
				return err
			}
		}
	}
	for _, dir := range w.entered {
		if err := w.resendAttributes(ctx, dir, true); err != nil {
			return err
		}
	}
	return nil
}

func (w *treeWalk) updateState(ctx context.Context, c *bucketChange) (err error) {
	b := c.after
	if c.oldName != c.newName {
		err = w.addRecord(ctx, Record{Kind: Link, Inode: b.dir(), Dir: b.Root & inodeMask, Name: c.newName, Type: ashlar.TypeDir})
	}
	if err == nil && !bytes.Equal(c.before.state, b.state) {
		err = w.stateFile(ctx, b, b.file(), []string{BucketStateFile}, b.state)
	}
	if err != nil || !c.touched {
		return err
	}
	if err := w.eachEntryPage(ctx, b, w.from.ID, w.to.ID, func(page *wire.BucketEntryList) error { return w.addEntries(ctx, b, page.Added) }); err != nil {
		return err
	}
	return w.stateAttributes(ctx, b)
}

// noteMove is called for a directory of the newer snapshot that has another name in the older one.
func (w *treeWalk) noteMove(ctx context.Context, dir ashlar.Inode) error {
	after, err := w.savedObject(ctx, &w.toBuckets, dir)
	if err != nil || len(after.Value) == 0 {
		return err
	}
	before, err := w.savedObject(ctx, &w.fromBuckets, in(w.from, dir))
	if len(before.Value) == 0 {
		w.entered = append(w.entered, dir)
	}
	return err
}

// resendAttributes adds the attributes of a directory if both snapshots have it, and with deep those of all below it.
func (w *treeWalk) resendAttributes(ctx context.Context, dir ashlar.Inode, deep bool) error {
	if stays, err := w.exists(ctx, w.to, dir); err != nil || !stays {
		return err
	}
	a, err := w.fs.GetAttr(ctx, superuser, in(w.to, dir))
	if err != nil {
		return err
	}
	if deep {
		return w.treeAttributes(ctx, a)
	}
	return w.attributes(ctx, w.next(), a)
}

func (w *treeWalk) treeAttributes(ctx context.Context, a ashlar.Attr) error {
	if a.Type == ashlar.TypeDir {
		err := eachEntry(ctx, w.fs, a.Inode, func(e *wire.DirEntry) error {
			if excluded, err := w.filter.excludes(ctx, a.Inode, e.Name, e.Attr); err != nil || excluded {
				return err
			}
			return w.treeAttributes(ctx, e.Attr)
		})
		if err != nil {
			return err
		}
	}
	return w.attributes(ctx, w.next(), a)
}
