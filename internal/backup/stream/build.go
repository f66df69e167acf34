package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
)

const (
	// writesAtOnce is the number of files that a restore writes concurrently.
	writesAtOnce = 16
	// bufferMax is the size up to which one task gets all records of a file. The builder itself writes larger files.
	bufferMax       = 2 << 20
	checkpointEvery = 30 * time.Second
)

// lostAndFound is the directory that the root of a new ext4 file system has.
const lostAndFound = "lost+found"

// node is a file or directory of a restore's target. No method follows a symbolic link.
type node interface {
	// create makes a new entry in this directory. It fails if the name exists.
	create(ctx context.Context, r *Record) (node, error)
	// open returns the file or directory that an earlier call of create has made from the same record.
	open(ctx context.Context, r *Record) (node, error)
	// stat describes an entry of this directory.
	stat(ctx context.Context, name string) (stamp, error)
	// keeps reports whether an entry with the stamp have is what this file system makes of the attributes in want.
	keeps(have, want stamp) bool
	// read returns up to bufferMax bytes of a regular file in this directory.
	read(ctx context.Context, name string) ([]byte, error)
	// walk calls visit for each entry of this directory, whose path is dir. It enters those for which visit returns true.
	walk(ctx context.Context, dir string, visit func(path string, s stamp) bool) error
	// names returns the first entries of this directory, except those that every empty file system may have.
	names(ctx context.Context) ([]string, error)
	// link gives the file at a path below this directory another name.
	link(ctx context.Context, old string, dir node, name string) error
	// rename fails if the new name exists.
	rename(ctx context.Context, name string, dir node, newName string) error
	remove(ctx context.Context, name string, isDir bool) error

	// write applies a Resize, Data or Zero record.
	write(ctx context.Context, r *Record) error
	// claim locks a file until it is closed, and returns its contents.
	claim(ctx context.Context) ([]byte, error)
	// checkOwner fails if this file or directory belongs to another user.
	checkOwner(ctx context.Context) error
	setAttributes(ctx context.Context, r *Record) error
	// sync makes a file durable. For a directory it makes the whole file system durable.
	sync(ctx context.Context) error
	close(ctx context.Context) error
}

// directory is a directory whose entries are being restored.
type directory struct {
	node       node          // valid once created is closed; nil if the directory could not be created
	created    chan struct{} // see node
	parent     *directory
	inode      ashlar.Inode
	path       string
	attributes *Record
	sum        atomic.Uint64 // see audit
	users      atomic.Int32  // the builder, the tasks in this directory, and the open subdirectories
}

// builder creates a tree from a full stream. It relies on the order of such a stream: the records
// of each file and of each directory tree are contiguous. Records can therefore reach only the
// directories and files that the restore itself has created.
//
// One goroutine reads the stream and starts tasks. A task waits only for tasks that have started before it.
type builder struct {
	root    *directory
	journal *journal
	every   time.Duration
	pools   *poolAssigner // nil unless the target is a volume
	created *creations    // the same

	dir    *directory  // receives entries; nil after the end of the root
	file   *fileWriter // receives records; nil between files
	linked map[ashlar.Inode]*linkedFile
	next   Position // all earlier records are applied once the tasks have ended
	saved  time.Time

	slots chan struct{}
	tasks sync.WaitGroup
	stop  context.CancelFunc // ends the stream
	mu    sync.Mutex
	err   error // the first failure of the target
}

// linkedFile is the first name of a file that may get more names.
type linkedFile struct {
	dir, name string // the files of a directory share the memory of its path
	want      stamp
	written   sync.WaitGroup
}

var errOrder = ashlar.E("restore", ashlar.Corrupt, "", errors.New("the records of the stream are not in a valid order"))

// build restores a full stream of a volume into a directory, and makes it durable. It returns the attributes
// of the root, which it does not set. It continues after the last checkpoint of the journal.
func build(ctx context.Context, src Source, root node, j *journal, o RestoreOptions) (*Record, error) {
	sending, stop := context.WithCancel(ctx)
	defer stop()
	b := &builder{
		root: &directory{node: root, created: make(chan struct{}), inode: src.Header().Root}, journal: j,
		every: cmp.Or(o.CheckpointEvery, checkpointEvery), linked: map[ashlar.Inode]*linkedFile{}, next: j.start, saved: time.Now(),
		slots: make(chan struct{}, writesAtOnce), stop: stop, pools: o.assigner, created: o.created,
	}
	close(b.root.created)
	b.dir = b.root
	err := sendJoined(sending, src, j.start, func(r *Record) error {
		if err := sending.Err(); err != nil {
			return err
		}
		if err := b.add(ctx, r); err != nil {
			return err
		}
		return b.advance(ctx, r.At)
	})
	if err == nil && b.dir != nil && (b.file != nil || b.dir != b.root) {
		err = errOrder
	}
	if b.tasks.Wait(); err == nil && b.err == nil {
		if err := root.sync(ctx); err != nil {
			return nil, err
		}
		return b.root.attributes, j.audit.check(ctx, b.root, j)
	}
	failure := b.err
	if failure == nil {
		_ = b.checkpoint(ctx) // otherwise the restore resumes at an earlier one
	}
	if b.file != nil && b.file.node != nil {
		_ = b.file.node.close(ctx) // the file is incomplete in any case
	}
	for d := b.dir; d != nil; d = d.parent {
		if d.node != nil && d != b.root {
			_ = d.node.close(ctx) // and so are these directories
		}
	}
	return nil, cmp.Or(failure, err)
}

// advance notes that a record was added, and saves a checkpoint if one is due.
func (b *builder) advance(ctx context.Context, at Position) error {
	if b.file != nil && (b.file.node == nil || b.file.damage != nil) || at.Before(b.next) {
		return nil
	}
	if b.next = (Position{at.Item, at.Offset + 1}); time.Since(b.saved) < b.every {
		return nil
	}
	// A sync reports a lost write only once, so no checkpoint may follow a failed sync.
	return b.fail("", b.checkpoint(ctx))
}

func (b *builder) checkpoint(ctx context.Context) error {
	if b.tasks.Wait(); b.err != nil || !b.journal.resumable() {
		return b.err
	}
	if b.file != nil && b.file.node != nil {
		if err := b.file.node.sync(ctx); err != nil {
			return err
		}
	}
	if err := b.root.node.sync(ctx); err != nil {
		return err
	}
	b.saved = time.Now()
	b.created.keep()
	return b.journal.save(ctx, b.next)
}

// fail records a failure of the target, unless err is nil.
func (b *builder) fail(path string, err error) error {
	if err == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = cmp.Or(b.err, describe(path, err))
	b.stop()
	return b.err
}

// start runs a task for an entry of the current directory, once that directory exists.
func (b *builder) start(ctx context.Context, name string, task func() error) {
	dir := b.dir
	dir.users.Add(1)
	b.slots <- struct{}{}
	b.tasks.Go(func() {
		<-dir.created
		_ = b.fail(path.Join(dir.path, name), task())
		b.release(ctx, dir)
		<-b.slots
	})
}

// release ends one use of a directory. The last use completes it, because a new entry would change its times.
func (b *builder) release(ctx context.Context, d *directory) {
	for ; d != b.root && d.users.Add(-1) == 0; d = d.parent {
		if d.node == nil {
			continue
		}
		err := errors.Join(d.node.setAttributes(ctx, d.attributes), d.node.close(ctx))
		if err == nil {
			err = b.journal.finished(ctx, d.parent, path.Base(d.path), d.sum.Load())
		}
		_ = b.fail(d.path, err)
	}
}

func (b *builder) add(ctx context.Context, r *Record) error {
	switch dir := b.dir; {
	case dir == nil:
		return errOrder
	case b.file != nil:
		return b.addToFile(ctx, r)
	case r.Kind == Attributes && r.Inode == dir.inode:
		dir.attributes = r
		b.start(ctx, "", func() error {
			b.release(ctx, dir) // the builder's use
			return nil
		})
		b.dir = dir.parent
	case r.Dir != dir.inode:
		return errOrder
	case r.Kind == Link && b.linked[r.Inode] != nil:
		first := b.linked[r.Inode]
		b.start(ctx, r.Name, func() error { return b.link(ctx, dir, r, first) })
	case r.Kind != Create:
		return errOrder
	case r.Type == ashlar.TypeDir:
		sub := &directory{created: make(chan struct{}), parent: dir, inode: r.Inode, path: path.Join(dir.path, r.Name)}
		sub.users.Add(1)
		dir.users.Add(1)
		b.start(ctx, r.Name, func() (err error) {
			defer close(sub.created)
			sub.node, err = b.journal.create(ctx, dir, r.Name, r, func(stamp) (bool, error) { return false, nil })
			if n, inVolume := sub.node.(*volumeNode); err == nil && inVolume {
				err = b.pools.assign(ctx, n, sub.path, r.Inode)
			}
			return err
		})
		b.dir = sub
	default:
		b.file = &fileWriter{journal: b.journal, dir: dir, create: r}
	}
	return nil
}

func (b *builder) addToFile(ctx context.Context, r *Record) error {
	f := b.file
	if r.Inode != f.create.Inode {
		return errOrder
	}
	switch r.Kind {
	case Resize, Data, Zero, Unreadable:
		if f.create.Type != ashlar.TypeFile {
			return errOrder
		}
		return b.fail(f.path(), f.add(ctx, r))
	case Attributes:
		first := &linkedFile{dir: f.dir.path, name: f.create.Name, want: f.stampOf(r)}
		first.written.Add(1)
		if b.file = nil; r.Nlink > 1 {
			b.linked[r.Inode] = first
		}
		b.start(ctx, f.create.Name, func() error {
			defer first.written.Done()
			return f.finish(ctx, r)
		})
		return nil
	}
	return errOrder
}

func (b *builder) link(ctx context.Context, dir *directory, r *Record, first *linkedFile) error {
	if dir.node == nil || b.journal.wasLost["/"+path.Join(dir.path, r.Name)] {
		return nil
	}
	if r.At.Before(b.journal.start) {
		return b.journal.checkRestored(ctx, dir, r.Name, first.want)
	}
	first.written.Wait()
	old := path.Join(first.dir, first.name)
	isCopy := func(have stamp) (bool, error) { return dir.node.keeps(have, first.want), nil }
	err := b.journal.replace(ctx, dir, r.Name, isCopy, func() error { return b.root.node.link(ctx, old, dir.node, r.Name) })
	if isMissing(err) {
		err = refusal{fmt.Errorf("it is a hard link to %s, which is lost", ashlar.Printable("/"+old))}
	}
	if err != nil {
		return b.journal.tolerate(dir, r.Name, err)
	}
	return b.journal.finished(ctx, dir, r.Name, 0)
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
