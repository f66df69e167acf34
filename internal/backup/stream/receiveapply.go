package stream

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// dirsCached limits the directories whose local inode a receiver keeps in memory.
const dirsCached = 4096

// applier applies records to a volume. After an interruption, the records since the last
// checkpoint arrive again, so every step tolerates having been done.
//
// The records of a file go to one of several workers, chosen by its inode. The records of a
// directory are applied in the order of the stream.
type applier struct {
	*receiveState
	workers  [writesAtOnce]chan task
	dirs     map[ashlar.Inode]ashlar.Inode
	unlinked bool // the last record was an Unlink
}

// task is a record and the local inode of its Dir. A task without a record asks the worker to
// close its file and to signal done.
type task struct {
	record *Record
	dir    ashlar.Inode
	done   chan<- struct{}
}

func apply(ctx context.Context, src Source, state *receiveState, p progress, o ReceiveOptions) error {
	if err := state.setLocal(ctx, src.Header().Root, state.fs.Root()); err != nil {
		return err
	}
	if h := src.Header(); h.Full() { // the attributes of the root come last
		if err := (&volumeNode{fs: state.fs, inode: state.fs.Root()}).makePrivate(ctx); err != nil {
			return err
		}
	}
	if err := state.save(ctx, p); err != nil {
		return err
	}
	a := &applier{receiveState: state, dirs: map[ashlar.Inode]ashlar.Inode{}}
	group, groupCtx := errgroup.WithContext(ctx)
	for i := range a.workers {
		a.workers[i] = make(chan task, 2)
		group.Go(func() error { return (&fileWorker{receiveState: state}).run(groupCtx, a.workers[i]) })
	}
	group.Go(func() error {
		due := newCheckpoints(o, p.Next)
		err := sendJoined(groupCtx, src, p.Next, func(r *Record) error {
			if due.before(r) {
				if p.Next = r.At; a.wait(groupCtx) != nil {
					return groupCtx.Err()
				}
				if err := state.save(groupCtx, p); err != nil {
					return err
				}
			}
			return a.add(groupCtx, r)
		})
		if err == nil {
			err = a.wait(groupCtx)
		}
		for _, tasks := range a.workers {
			close(tasks)
		}
		return err
	})
	if err := group.Wait(); err != nil {
		return err
	}
	if err := a.releaseHeld(ctx); err != nil {
		return err
	}
	return state.fs.Sync(ctx)
}

func give(ctx context.Context, worker chan<- task, t task) error {
	select {
	case worker <- t:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wait returns when the workers have applied all records and closed their files.
func (a *applier) wait(ctx context.Context) error {
	done := make(chan struct{}, len(a.workers))
	for _, worker := range a.workers {
		if err := give(ctx, worker, task{done: done}); err != nil {
			return err
		}
	}
	for range a.workers {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (a *applier) add(ctx context.Context, r *Record) (err error) {
	isDir := r.Type == ashlar.TypeDir
	// A name must be free before it is used again. A directory must be complete before it is
	// removed or gets its modification time.
	if a.unlinked && r.Kind != Unlink || isDir && (r.Kind == Unlink || r.Kind == Attributes) {
		if err := a.wait(ctx); err != nil {
			return err
		}
	}
	a.unlinked = r.Kind == Unlink
	t := task{record: r}
	if r.Name != "" {
		if t.dir, err = a.directory(ctx, r.Dir); err != nil {
			return err
		}
	}
	if !isDir {
		return give(ctx, a.workers[r.Inode%writesAtOnce], t)
	}
	if r.Kind == Create {
		delete(a.dirs, r.Inode)
	}
	return (&fileWorker{receiveState: a.receiveState}).apply(ctx, t)
}

func (a *applier) directory(ctx context.Context, source ashlar.Inode) (ashlar.Inode, error) {
	if local, ok := a.dirs[source]; ok {
		return local, nil
	}
	if len(a.dirs) >= dirsCached {
		clear(a.dirs)
	}
	local, err := a.local(ctx, source)
	if err == nil {
		a.dirs[source] = local
	}
	return local, err
}

// releaseHeld removes the temporary names of files. Directories have left when they were linked.
func (a *applier) releaseHeld(ctx context.Context) error {
	return eachEntry(ctx, a.fs, a.held, func(e *wire.DirEntry) error {
		_, err := a.fs.Remove(ctx, superuser, a.held, e.Name, false)
		return err
	})
}

// fileWorker applies records, and keeps the most recent file open.
type fileWorker struct {
	*receiveState
	source ashlar.Inode
	node   *volumeNode // of source, or nil
}

func (w *fileWorker) run(ctx context.Context, tasks <-chan task) (err error) {
	for t := range tasks {
		if t.record != nil {
			err = w.apply(ctx, t)
		} else if err = w.closeNode(ctx); err == nil {
			t.done <- struct{}{}
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, w.closeNode(ctx))
}

func (w *fileWorker) closeNode(ctx context.Context) error {
	n := w.node
	if w.node = nil; n == nil {
		return nil
	}
	return n.close(ctx)
}

func (w *fileWorker) apply(ctx context.Context, t task) (err error) {
	r := t.record
	if r.Inode != w.source || r.Kind == Create {
		if err := w.closeNode(ctx); err != nil {
			return err
		}
	}
	w.source = r.Inode
	switch r.Kind {
	case Create:
		err = w.create(ctx, t.dir, r)
	case Link:
		err = w.link(ctx, t.dir, r)
	case Unlink:
		err = w.unlink(ctx, t.dir, r)
	case Attributes:
		if err = w.open(ctx, r.Type, false); err == nil {
			err = errors.Join(w.node.setAttributes(ctx, r), w.closeNode(ctx))
		}
	default:
		if err = w.open(ctx, ashlar.TypeFile, true); err == nil {
			err = w.node.write(ctx, r)
		}
	}
	if err != nil && r.Name != "" {
		return fmt.Errorf("cannot receive %q: %w", r.Name, err)
	} else if err != nil {
		return fmt.Errorf("cannot receive inode %d of the source: %w", r.Inode, err)
	}
	return nil
}

func (w *fileWorker) open(ctx context.Context, kind ashlar.FileType, write bool) (err error) {
	if w.node == nil {
		local, err := w.local(ctx, w.source)
		if err != nil {
			return err
		}
		w.node = &volumeNode{fs: w.fs, inode: local, kind: kind}
	}
	if n := w.node; write && n.handle == nil {
		if n.handle, err = w.fs.Open(ctx, superuser, n.inode, file.Write); err == nil {
			n.size = n.handle.Attr().Size
		}
	}
	return err
}

// create adopts an entry that exists. All Unlink records precede it, so an interrupted transfer has
// made that entry, or it is /.snapshots.
func (w *fileWorker) create(ctx context.Context, dir ashlar.Inode, r *Record) error {
	n, err := (&volumeNode{fs: w.fs, inode: dir}).create(ctx, r)
	if err == nil {
		w.node = n.(*volumeNode)
		return w.setLocal(ctx, r.Inode, w.node.inode)
	}
	a, lookupErr := w.fs.Lookup(ctx, superuser, dir, r.Name)
	if !errors.Is(err, ashlar.Exist) || lookupErr != nil || a.Type != r.Type {
		return errors.Join(err, lookupErr)
	}
	if w.node = (&volumeNode{fs: w.fs, inode: a.Inode, kind: a.Type}); a.Type == ashlar.TypeFile {
		if err := w.open(ctx, a.Type, true); err != nil {
			return err
		}
		if err := w.node.handle.Truncate(ctx, 0); err != nil {
			return err
		}
		w.node.size = r.Size
	}
	return w.setLocal(ctx, r.Inode, a.Inode)
}

// holds reports whether a name leads to an inode. The directory may have been removed.
func (w *fileWorker) holds(ctx context.Context, dir ashlar.Inode, name string, ino ashlar.Inode) (bool, error) {
	a, err := w.fs.Lookup(ctx, superuser, dir, name)
	if isAbsent(err) {
		return false, nil
	}
	return err == nil && a.Inode == ino, err
}

func isAbsent(err error) bool { return errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Stale) }

func heldEntry(source ashlar.Inode) string { return strconv.FormatUint(uint64(source), 10) }

func (w *fileWorker) link(ctx context.Context, dir ashlar.Inode, r *Record) error {
	local, err := w.local(ctx, r.Inode)
	if err != nil {
		return err
	}
	if done, err := w.holds(ctx, dir, r.Name, local); done || err != nil {
		return err
	}
	if r.Type == ashlar.TypeDir {
		_, _, err = w.fs.Rename(ctx, superuser, &wire.Rename{OldParent: w.held, OldName: heldEntry(r.Inode), NewParent: dir, NewName: r.Name})
	} else {
		_, err = w.fs.Link(ctx, superuser, local, dir, r.Name)
	}
	return err
}

func (w *fileWorker) unlink(ctx context.Context, dir ashlar.Inode, r *Record) error {
	local, err := w.local(ctx, r.Inode)
	if err != nil {
		return err
	}
	if pending, err := w.holds(ctx, dir, r.Name, local); !pending || err != nil {
		return err
	}
	isDir := r.Type == ashlar.TypeDir
	if !r.Gone && isDir {
		_, _, err = w.fs.Rename(ctx, superuser, &wire.Rename{OldParent: dir, OldName: r.Name, NewParent: w.held, NewName: heldEntry(r.Inode)})
		return err
	}
	if !r.Gone {
		if _, err := w.fs.Link(ctx, superuser, local, w.held, heldEntry(r.Inode)); err != nil && !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
	_, err = w.fs.Remove(ctx, superuser, dir, r.Name, isDir)
	return err
}
