package file

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// commit reports size and mtime to the leader if data was written since the
// last time. All that is to be seen by others must be in the object; data that
// is not is reported again by a later commit. A suspended file is not committed: its writes
// may be late (I-7).
func (i *inode) commit(ctx context.Context) error { return i.commitFor(ctx, false) }

// commitFor is commit. The commit of a sync may be provisional.
func (i *inode) commitFor(ctx context.Context, ofSync bool) error {
	for {
		if err := i.commitActive(ctx, ofSync); !errors.Is(err, errSuspended) {
			return err
		}
		if err := i.resumed(ctx); err != nil {
			return err
		}
	}
}

var errSuspended = errors.New("the file cannot be used yet: the client's session expired, and the file has not been reopened in the new session")

// commitActive is commit, but fails with errSuspended instead of waiting.
func (i *inode) commitActive(ctx context.Context, ofSync bool) error {
	i.commitMu.Lock()
	defer i.commitMu.Unlock()
	for pause := background.NewBackoff(); ; {
		in := i.fs.o.Meta.Session() // before it is looked at what is to be told
		if !i.pending() {
			return nil
		}
		if i.suspension() != nil {
			return errSuspended
		}
		m, committed := i.uncommitted(ofSync)
		if m == nil {
			return nil
		}
		closed := m.Set.Valid&wire.CommitClosed != 0
		var e wire.Entry
		err := i.fs.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, &e)
		if errors.Is(err, ashlar.NoSession) || errors.Is(err, ashlar.OutcomeUnknown) {
			if err := i.fs.work.Pause(ctx, &pause); err != nil {
				return err
			}
			continue
		}
		if errors.Is(err, ashlar.WrongGeneration) {
			if err := i.refresh(ctx); err != nil {
				return err
			}
			if err := i.fs.work.Pause(ctx, &pause); err != nil {
				return err
			}
			continue
		}
		if errors.Is(err, ashlar.Quota) && i.overQuota(m, closed, err) {
			continue
		}
		if err != nil {
			return err
		}
		i.merge(&e, true)
		committed()
		return nil
	}
}

// overQuota gives up what has no space since others wrote: the file keeps the size
// that the leader knows, and who has it open is told. If it was closed meanwhile it is
// to be committed again.
func (i *inode) overQuota(m *wire.Commit, closed bool, err error) (again bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unsaved.reserved > 0 && !closed {
		return true
	}
	if m.Size <= i.known.attr.Size || i.unsaved.end != m.Size {
		return false
	}
	i.fs.o.Logger.Error("write lost: the buffered data exceeds a quota", "inode", i.id, "size", i.known.attr.Size, "lost", m.Size-i.known.attr.Size)
	i.fail(err)
	i.unsaved.resetEnd()
	i.stored.bounded = false
	return false
}

// uncommitted returns what is to be reported to the leader, nil if nothing is,
// and what to call when it was. commitMu must be held.
func (i *inode) uncommitted(ofSync bool) (m *wire.Commit, committed func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.unsaved.changed || ofSync && i.unsaved.seq == i.unsaved.provisional.seq {
		return nil, nil
	}
	seq := i.unsaved.seq
	// Written since the flush: once that is in the object, the version has to
	// rise again. Until then the size does not tell of it: should this client be
	// lost, others would find zeros there.
	all, end := i.writebacks.left == 0 && i.dirty.bytes == 0, i.unsaved.end
	if !all {
		end = min(end, i.unsaved.there, i.unsaved.flushed) // writebacks finish in any order
	}
	if i.unsaved.torn {
		end = min(end, i.unsaved.tornAt)
	}
	m = &wire.Commit{Inode: i.id, Layer: i.known.ref.Layer, Gen: i.known.ref.Gen, Size: end, Mtime: i.unsaved.mtime, Set: i.unsaved.set}
	if i.unsaved.reserved > 0 {
		m.Set.Valid |= wire.CommitClosed
	}
	provisional := i.commitProvisionally(m, all, ofSync)
	i.sending(m)
	return m, func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.spoolCommitted(m, seq)
		if provisional {
			i.committedProvisionally(m, all, seq)
		} else if i.unsaved.seq == seq && all { // otherwise the next one tells the times again, too
			i.unsaved.forget()
			i.releaseSpace()
		}
	}
}

// commitAll is commit for several files, in one operation. Those that it fails
// for are left to commit.
func (fs *FS) commitAll(ctx context.Context, all []*inode) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b *inode) int { return cmp.Compare(a.id, b.id) }) // in which all lock
	all = slices.Compact(all)
	m := &wire.Commits{}
	var files []*inode
	var committed []func()
	in := fs.o.Meta.Session()
	for _, i := range all {
		i.commitMu.Lock()
		defer i.commitMu.Unlock()
		if i.suspension() != nil {
			continue
		}
		if c, done := i.uncommitted(false); c != nil {
			m.List = append(m.List, *c)
			files, committed = append(files, i), append(committed, done)
		}
	}
	if len(files) < 2 {
		return
	}
	fs.DoCommits(ctx, in, m, func(k int, a *ashlar.Attr) wire.Object {
		i := files[k]
		i.mu.Lock()
		o := i.known.ref.Object
		i.mu.Unlock()
		i.merge(&wire.Entry{Attr: *a, Object: o}, true)
		committed[k]()
		return o
	})
}

// sync puts all data acknowledged before, and the size, on stable storage on
// every in-sync member; without dataOnly mtime too. foreign is how many changes by others
// that covers.
func (i *inode) sync(ctx context.Context, dataOnly bool, foreign uint64) error {
	i.mu.Lock()
	i.stored.pattern.synced()
	// A few small writes go straight to stable storage, if that is all there is. The first content of
	// a new file does not: its size has to be committed too, and that can run beside the sync.
	first := i.known.bare && i.known.attr.Size == 0 && !i.stored.rewriting
	direct := !first && i.stored.whole && i.stored.synced == i.stored.plain && i.dirty.m.Len() <= syncRunsMax
	if direct {
		i.dirty.m.Scan(func(_ uint64, e *extent) bool {
			direct = len(e.data) <= syncRunMax
			return direct
		})
	}
	errs := i.failed.n
	i.mu.Unlock()
	if err := i.flush(ctx, direct); err != nil {
		return err
	}
	i.mu.Lock()
	if i.failed.n != errs {
		err := i.failed.last
		i.mu.Unlock()
		return err // what was lost needs no syncing; the handles report it
	}
	plain, size := i.stored.plain, i.size()
	needSync := !i.stored.whole || i.stored.synced != plain
	needCommit := i.unsaved.changed && (!dataOnly || i.unsaved.end > i.known.attr.Size)
	i.mu.Unlock()
	switch {
	case !needSync && !needCommit:
		return nil
	case !needCommit:
		return i.syncObject(ctx, size, plain, foreign)
	case !needSync:
		return i.commitFor(ctx, true)
	}
	var g errgroup.Group
	g.Go(func() error { return i.syncObject(ctx, size, plain, foreign) })
	g.Go(func() error { return i.commitFor(ctx, true) })
	return g.Wait()
}

// syncObject syncs all groups of the object and notes that plain writebacks are
// covered.
func (i *inode) syncObject(ctx context.Context, size, plain, foreign uint64) error {
	if size > 0 {
		err := i.withObject(ctx, 0, 0, false, func(ref *Ref) error {
			i.mu.Lock()
			onlyOwn := i.stored.whole
			i.mu.Unlock()
			if onlyOwn && len(ref.Layout.Segments) > 2 { // a large file has up to 256 groups
				return i.noteLoss(i.fs.o.Data.SyncWritten(ctx, ref))
			}
			return i.noteLoss(i.fs.o.Data.Sync(ctx, ref, size))
		})
		if err != nil {
			return err
		}
	}
	i.mu.Lock()
	i.stored.synced = max(i.stored.synced, plain)
	if i.stored.foreign == foreign {
		i.stored.whole = true
	}
	i.mu.Unlock()
	return nil
}

// changesByOthers returns how many were seen, or may have been, so far.
func (i *inode) changesByOthers() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.stored.foreign
}

// leftToOthers notes that others may write to the file from now on: what they do is to be
// synced, too, and their version may never come, as they may be lost before they commit it.
func (i *inode) leftToOthers() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stored.whole, i.stored.bounded = false, false
	i.stored.foreign++
}

// truncate changes the size through set, which does it at the leader. Dirty
// data beyond it is dropped, if that is done, and nothing is in flight meanwhile.
func (i *inode) truncate(ctx context.Context, size uint64, set func() (*wire.Entry, error)) (err error) {
	if err := i.lockIO(ctx); err != nil {
		return err
	}
	defer i.io.Unlock()
	end := i.cut(size)
	defer func() {
		if err != nil {
			end(false)
		}
	}()
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	// Data beyond the size that the leader knows would not be cut, and come
	// back when the file grows again.
	if i.beyond(size) || i.setHere() {
		if err := i.commit(ctx); err != nil {
			return err
		}
	}
	was := uint64(ashlar.FileSizeMax) // unless it is known
	if a, ok := i.fs.Known(i.id); ok {
		was = a.Size
	}
	i.commitMu.Lock()
	defer i.commitMu.Unlock()
	e, err := set()
	if err != nil {
		return err
	}
	end(true)
	i.truncated(was, size)
	i.merge(e, true)
	return nil
}

// beyond tells whether data beyond size may be in the object without the
// leader knowing.
func (i *inode) beyond(size uint64) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.unsaved.changed && i.unsaved.end > size
}
