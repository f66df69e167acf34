package stream

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// The masters may list an inode that has not changed, and may stop doing so. The items of changed
	// inodes are therefore not counted. They are firstChangedItem + itemsPerInode*inode and up.
	firstChangedItem = 1 << 62
	itemsPerInode    = 4
	// compareWindow is the part of a file that is compared at a time.
	compareWindow = 16 << 30
)

// eachChange calls f with each page of the changes between two snapshots. A to of 0 is the live volume.
func eachChange(ctx context.Context, fs *file.FS, from, to uint64, f func([]wire.Change) error) error {
	m := &wire.ListChanges{Volume: fs.Volume().ID, From: from, To: to}
	return eachPage(ctx, fs, m, m, f)
}

// eachChangedInode is eachChange for the stream's snapshots. It includes the files in the state directories of buckets.
func (w *treeWalk) eachChangedInode(ctx context.Context, f func([]wire.Change) error) error {
	if !w.toBuckets.complete {
		return eachChange(ctx, w.fs, w.from.ID, w.to.ID, f)
	}
	m := &wire.ListObjectChanges{ListChanges: wire.ListChanges{Volume: w.fs.Volume().ID, From: w.from.ID, To: w.to.ID}}
	return eachPage(ctx, w.fs, m, &m.ListChanges, f)
}

// eachPage repeats a request, whose position is in m.
func eachPage(ctx context.Context, fs *file.FS, request wire.Message, m *wire.ListChanges, f func([]wire.Change) error) error {
	for {
		var page wire.ChangeList
		if err := fs.Do(ctx, superuser, request, &page); err != nil {
			return err
		}
		if err := f(page.List); err != nil || len(page.Next) == 0 {
			return err
		}
		m.After = page.Next
	}
}

// in returns the number that an inode has in a snapshot.
func in(s client.VolumeSnapshot, ino ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(ino))
}

// exists reports whether a snapshot has an inode of the other snapshot, and the exclusions treat it alike in both.
func (w *treeWalk) exists(ctx context.Context, s client.VolumeSnapshot, ino ashlar.Inode) (bool, error) {
	a, err := w.fs.GetAttr(ctx, superuser, in(s, ino))
	if isAbsent(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return w.filter.continues(ctx, a)
}

// changes adds the restrictions, the removed names, the new names with the new inodes, and then the changed inodes.
func (w *treeWalk) changes(ctx context.Context) error {
	if err := w.restrictions(ctx); err != nil {
		return err
	}
	if w.start.Item < firstChangedItem {
		buckets, err := w.removeBuckets(ctx)
		if err != nil {
			return err
		}
		removed := func(c wire.Change) ashlar.Inode { return c.Before }
		if err := w.eachName(ctx, w.from, removed, w.unlink); err != nil {
			return err
		}
		added := func(c wire.Change) ashlar.Inode { return c.After }
		if err := w.eachName(ctx, w.to, added, w.entry); err != nil {
			return err
		}
		if err := w.addBuckets(ctx, buckets); err != nil {
			return err
		}
	}
	var last ashlar.Inode
	return w.eachChangedInode(ctx, func(page []wire.Change) error {
		var inodes []*changedInode
		for _, c := range page {
			// The receiver changes the modification time of a directory when it changes an entry.
			changed := c.Name != "" || c.Before != 0 && c.After != 0
			item := firstChangedItem + itemsPerInode*uint64(c.Inode&inodeMask)
			if changed && c.Inode != last && item+itemsPerInode > w.start.Item {
				inodes, last = append(inodes, &changedInode{inode: c.Inode, item: item, data: c.Data}), c.Inode
			}
		}
		err := inParallel(ctx, len(inodes), func(ctx context.Context, i int) error { return w.inspect(ctx, inodes[i]) })
		for i := 0; i < len(inodes) && err == nil; i++ {
			err = w.changedInode(ctx, inodes[i])
		}
		return err
	})
}

func inParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readsAtOnce)
	for i := range n {
		group.Go(func() error { return f(ctx, i) })
	}
	return group.Wait()
}

// eachName calls f for each changed name that a snapshot has. target selects the name's inode there.
func (w *treeWalk) eachName(ctx context.Context, s client.VolumeSnapshot, target func(wire.Change) ashlar.Inode,
	f func(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) error,
) error {
	return eachChange(ctx, w.fs, w.from.ID, w.to.ID, func(page []wire.Change) error {
		var names []wire.Change
		for _, c := range page {
			if c.Name == "" || target(c) == 0 {
				continue
			}
			if listed, err := w.filter.listsChangesOf(ctx, c.Inode); err != nil {
				return err
			} else if listed {
				names = append(names, c)
			}
		}
		attrs := make([]ashlar.Attr, len(names))
		err := inParallel(ctx, len(names), func(ctx context.Context, i int) (err error) {
			attrs[i], err = w.fs.GetAttr(ctx, superuser, in(s, target(names[i])))
			return err
		})
		for i := 0; i < len(names) && err == nil; i++ {
			err = f(ctx, names[i].Inode, names[i].Name, attrs[i])
		}
		return err
	})
}

// unlink removes a name of the older snapshot. It first empties a directory that no longer exists.
func (w *treeWalk) unlink(ctx context.Context, dir ashlar.Inode, name string, a ashlar.Attr) error {
	if excluded, err := w.filter.excludes(ctx, dir, name, a); err != nil || excluded {
		return err
	}
	r := &Record{Kind: Unlink, Inode: a.Inode & inodeMask, Dir: dir & inodeMask, Name: name, Type: a.Type}
	if a.Type != ashlar.TypeDir {
		r.Replaced = allocated(a) / uint64(max(a.Nlink, 1))
		return w.unlinkFile(ctx, *r)
	}
	stays, err := w.exists(ctx, w.to, a.Inode)
	if r.Gone = !stays; r.Gone && err == nil {
		err = eachEntry(ctx, w.fs, a.Inode, func(e *wire.DirEntry) error { return w.unlink(ctx, a.Inode, e.Name, e.Attr) })
	}
	if err != nil {
		return err
	}
	return w.addRecord(ctx, *r)
}

// unlinkFile adds the Unlink record of an inode that is not a directory.
func (w *treeWalk) unlinkFile(ctx context.Context, r Record) error {
	r.At.Item = w.next()
	return w.add(ctx, r.At.Item, func() ([]*Record, error) {
		stays, err := w.exists(ctx, w.to, r.Inode)
		if r.Gone = !stays; stays {
			r.Replaced = 0
		}
		return []*Record{&r}, err
	})
}

// allocated estimates the bytes of a file that are not holes.
func allocated(a ashlar.Attr) uint64 { return min(a.Size, a.Blocks*512) }

// changedInode is an inode that both snapshots have.
type changedInode struct {
	inode         ashlar.Inode
	item          uint64
	data          bool // the data may differ
	included      bool // see volumeFilter.continues
	before, after ashlar.Attr
	runs          [][2]uint64 // the differences within the first DataMax bytes
}

func (c *changedInode) common() uint64 { return min(c.before.Size, c.after.Size) }

// inspect does the requests that many small files can share the wait for.
func (w *treeWalk) inspect(ctx context.Context, c *changedInode) (err error) {
	if c.after, err = w.fs.GetAttr(ctx, superuser, in(w.to, c.inode)); err != nil {
		return err
	}
	if c.included, err = w.filter.continues(ctx, c.after); err != nil || !c.included || c.after.Type != ashlar.TypeFile {
		return err
	}
	if c.before, err = w.fs.GetAttr(ctx, superuser, in(w.from, c.inode)); err == nil && c.data && c.common() > 0 {
		c.runs, err = w.differences(ctx, c.after.Inode, c.before.Inode, 0, min(c.common(), DataMax))
	}
	return err
}

func (w *treeWalk) changedInode(ctx context.Context, c *changedInode) error {
	if !c.included {
		return nil
	}
	if c.after.Type == ashlar.TypeFile {
		if err := w.changedData(ctx, c); err != nil {
			return err
		}
	}
	return w.attributes(ctx, c.item+2, c.after)
}

func (w *treeWalk) changedData(ctx context.Context, c *changedInode) (err error) {
	ino := c.inode & inodeMask
	if c.before.Size != c.after.Size {
		resize := &Record{Kind: Resize, At: Position{Item: c.item}, Inode: ino, Size: c.after.Size}
		resize.Replaced = allocated(c.before) - min(allocated(c.before), c.after.Size)
		if err := w.add(ctx, c.item, func() ([]*Record, error) { return []*Record{resize}, nil }); err != nil {
			return err
		}
	}
	if !c.data {
		return nil
	}
	item, read := Record{At: Position{Item: c.item + 1}, Inode: ino}, w.reader(ctx, c.after.Inode)
	for runs, next := c.runs, uint64(DataMax); ; next += compareWindow {
		for _, run := range runs {
			if err := w.addChanges(ctx, item, run[0], run[1], read, w.reader(ctx, c.before.Inode)); err != nil {
				return err
			}
		}
		if next >= c.common() {
			return w.data(ctx, item.At.Item, c.after, c.common())
		}
		if runs, err = w.differences(ctx, c.after.Inode, c.before.Inode, next, min(next+compareWindow, c.common())); err != nil {
			return err
		}
	}
}
