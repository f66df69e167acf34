package repository

import (
	"cmp"
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

var errUnreadableSource = errors.New("the cluster could not read this data when the backup was taken")

// walker produces the full stream of a Reader from its index. The Data records have the location of
// their data, but not the data.
type walker struct {
	*Reader
	start   stream.Position
	emit    func(*item) error
	item    uint64
	linked  map[ashlar.Inode]bool // files with several names that were already sent
	parents map[ashlar.Inode]bool // directories that are being sent
	dir     string                // the path of the innermost one, if the Reader selects files
}

// walk calls emit for each record. It omits the file contents before start.
func (rd *Reader) walk(ctx context.Context, start stream.Position, emit func(*item) error) error {
	w := &walker{Reader: rd, start: start, emit: emit, linked: map[ashlar.Inode]bool{}, parents: map[ashlar.Inode]bool{}}
	root, err := rd.index.inode(rd.header.Root)
	if err != nil {
		return err
	}
	if rd.header.Image {
		if err := w.send(stream.Record{Kind: stream.Resize, Size: root.size}); err != nil {
			return err
		}
		return w.content(0, root)
	}
	switch err = root.check(rd.header.Root, true); {
	case err != nil:
	case rd.part != nil:
		err = w.partEntries(ctx)
	case rd.only != nil:
		err = w.entry(ctx, rd.only)
	default:
		err = w.entries(ctx, rd.header.Root)
	}
	if err != nil {
		return err
	}
	return w.attributes(root)
}

// send emits a record as the next item.
func (w *walker) send(r stream.Record) error {
	w.item++
	r.At = stream.Position{Item: w.item}
	return w.emit(&item{Record: r})
}

// entries keeps the order in which the entries were stored, so blocks are read in sequence.
func (w *walker) entries(ctx context.Context, dir ashlar.Inode) error {
	if w.parents[dir] {
		return inconsistent(dir, "contains itself")
	}
	w.parents[dir] = true
	defer delete(w.parents, dir)
	return w.index.entries(dir, func(e *item) error { return w.entry(ctx, e) })
}

func (w *walker) entry(ctx context.Context, e *item) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if w.files != nil {
		defer func(parent string) { w.dir = parent }(w.dir)
		if w.dir += "/" + e.Name; !w.files[w.dir] {
			return nil
		}
	}
	if w.linked[e.Inode] {
		return w.send(stream.Record{Kind: stream.Link, Inode: e.Inode, Dir: e.Dir, Name: e.Name, Type: e.Type})
	}
	n, err := w.file(e.Inode)
	if err != nil {
		return err
	}
	create := n.create.Record
	create.Dir, create.Name, create.Size = e.Dir, e.Name, n.size
	switch err = w.send(create); {
	case err != nil:
	case create.Type == ashlar.TypeDir:
		err = w.entries(ctx, e.Inode)
	case create.Type == ashlar.TypeFile:
		err = w.content(e.Inode, n)
	}
	if err != nil {
		return err
	}
	if create.Type != ashlar.TypeDir && n.attributes[0].Nlink > 1 {
		w.linked[e.Inode] = true
	}
	return w.attributes(n)
}

func (w *walker) attributes(n *inode) error {
	w.item++
	for i, it := range n.attributes {
		it.At = stream.Position{Item: w.item, Offset: uint64(i)}
		if err := w.emit(it); err != nil {
			return err
		}
	}
	return nil
}

// content emits the data of a file or image in ascending order, and omits its holes.
func (w *walker) content(ino ashlar.Inode, n *inode) error {
	w.item++
	for offset := uint64(0); offset < n.size && w.item >= w.start.Item; {
		it, end, err := n.content.at(offset)
		if err != nil {
			return err
		}
		end = min(end, n.size)
		if at := (stream.Position{Item: w.item, Offset: offset}); it.Kind != stream.Zero && !at.Before(w.start) {
			part := &item{
				Record:  stream.Record{Kind: it.Kind, At: at, Inode: ino, Offset: offset, Size: end - offset},
				segment: it.segment, location: location{it.block, it.offset + uint32(offset-it.Offset)},
			}
			if it.Kind == stream.Unreadable {
				part.Cause = cmp.Or(it.Cause, errUnreadableSource)
			}
			if err := w.emit(part); err != nil {
				return err
			}
		}
		offset = end
	}
	return nil
}
