package stream

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
)

// writesAtOnce is the number of files that a restore writes concurrently.
const writesAtOnce = 16

// node is a file or directory that a restore has created.
type node interface {
	// create makes a new entry in this directory. It fails if the name exists.
	create(ctx context.Context, r *Record) (node, error)
	// link gives a closed file another name in this directory.
	link(ctx context.Context, name string, old node) error
	// write applies a Resize, Data or Zero record.
	write(ctx context.Context, r *Record) error
	setAttributes(ctx context.Context, r *Record) error
	close(ctx context.Context) error
}

// openDirectory is a directory whose entries are being restored.
type openDirectory struct {
	node
	inode ashlar.Inode
	path  string
	files sync.WaitGroup // that are being written in it
}

// builder creates a tree from a full stream. It relies on the order of such a stream: the records
// of each file and of each directory tree are contiguous. Records can therefore reach only the
// directories and files that the builder itself has created.
type builder struct {
	group  *errgroup.Group
	stack  []*openDirectory
	inode  ashlar.Inode // of the file that is receiving records
	file   chan *Record // nil between files
	linked map[ashlar.Inode]*linkedFile
	last   *linkedFile
}

// linkedFile is a file that may get more names. node is set when done is closed.
type linkedFile struct {
	node node
	done chan struct{}
}

var errOrder = ashlar.E("restore", ashlar.Corrupt, "", errors.New("the records of the stream are not in a valid order"))

// build restores a full stream of a volume into an empty directory, which it closes.
func build(ctx context.Context, src Source, root node) error {
	h := src.Header()
	if h.Image || !h.Full() {
		return errors.Join(ashlar.E("restore", ashlar.Invalid, h.Name, errors.New("only a full stream of a volume can be restored into a directory")), root.close(ctx))
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(writesAtOnce + 1)
	b := &builder{group: group, stack: []*openDirectory{{node: root, inode: h.Root}}, linked: map[ashlar.Inode]*linkedFile{}}
	group.Go(func() error {
		err := sendJoined(groupCtx, src, Position{}, func(r *Record) error { return b.add(groupCtx, r) })
		if err == nil && (b.file != nil || len(b.stack) > 1) {
			return errOrder
		}
		return err
	})
	err := group.Wait()
	for _, d := range b.stack {
		err = errors.Join(err, d.close(ctx))
	}
	return err
}

func (b *builder) add(ctx context.Context, r *Record) error {
	if len(b.stack) == 0 {
		return errOrder
	}
	if b.file != nil {
		return b.addToFile(ctx, r)
	}
	dir := b.stack[len(b.stack)-1]
	switch {
	case r.Kind == Attributes && r.Inode == dir.inode:
		dir.files.Wait()
		b.stack = b.stack[:len(b.stack)-1]
		return describe(dir.path, errors.Join(dir.setAttributes(ctx, r), dir.close(ctx)))
	case r.Dir != dir.inode:
		return errOrder
	case r.Kind == Link && b.linked[r.Inode] != nil:
		old := b.linked[r.Inode]
		select {
		case <-old.done:
			return describe(path.Join(dir.path, r.Name), dir.link(ctx, r.Name, old.node))
		case <-ctx.Done():
			return ctx.Err()
		}
	case r.Kind != Create:
		return errOrder
	case r.Type == ashlar.TypeDir:
		p := path.Join(dir.path, r.Name)
		n, err := dir.create(ctx, r)
		if err == nil {
			b.stack = append(b.stack, &openDirectory{node: n, inode: r.Inode, path: p})
		}
		return describe(p, err)
	}
	records, f := make(chan *Record, 2), &linkedFile{done: make(chan struct{})}
	b.inode, b.file, b.last = r.Inode, records, f
	dir.files.Add(1)
	b.group.Go(func() error {
		defer dir.files.Done()
		return describe(path.Join(dir.path, r.Name), f.restore(ctx, dir, r, records))
	})
	return nil
}

func (b *builder) addToFile(ctx context.Context, r *Record) error {
	if r.Inode != b.inode || r.Kind == Create || r.Kind == Link || r.Kind == Unlink {
		return errOrder
	}
	records := b.file
	if r.Kind == Attributes {
		if b.file = nil; r.Nlink > 1 {
			b.linked[r.Inode] = b.last
		}
	}
	select {
	case records <- r:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// restore creates a file that is not a directory, and applies its records.
func (f *linkedFile) restore(ctx context.Context, dir node, create *Record, records <-chan *Record) error {
	n, err := dir.create(ctx, create)
	if err != nil {
		return err
	}
	for done := false; !done && err == nil; {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case r := <-records:
			switch {
			case r.Kind == Attributes:
				done, err = true, n.setAttributes(ctx, r)
			case create.Type == ashlar.TypeFile:
				err = n.write(ctx, r)
			default:
				err = errOrder
			}
		}
	}
	if err = errors.Join(err, n.close(ctx)); err == nil {
		f.node = n
		close(f.done)
	}
	return err
}

// sendJoined is src.Send, but joins MoreXattrs records to their Attributes record.
func sendJoined(ctx context.Context, src Source, start Position, emit func(*Record) error) error {
	var waiting *Record
	err := src.Send(ctx, start, func(r *Record) error {
		switch {
		case (r.Kind == MoreXattrs) != (waiting != nil):
			return errOrder
		case waiting != nil:
			waiting.Xattrs, waiting.More = append(waiting.Xattrs, r.Xattrs...), waiting.More-1
			r, waiting = waiting, nil
		}
		if r.More > 0 {
			waiting = r
			return nil
		}
		return emit(r)
	})
	if err == nil && waiting != nil {
		return errOrder
	}
	return err
}

func describe(path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot restore %q: %w", "/"+path, err)
}
