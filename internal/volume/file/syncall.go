package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// UnsyncedMax is the default number of closed files with unsynced data at which the
	// older half of them is synced in the background. At twice that number a close syncs its own file.
	UnsyncedMax = 32 << 10
	// syncsAtOnce is how many files are synced in parallel. The file systems of the
	// chunkservers commit parallel syncs together.
	syncsAtOnce = 64
	// agedSyncsAtOnce is that number for syncs that nobody waits for.
	agedSyncsAtOnce = 2
	// SyncClosedAfter is how long a closed file stays in the table at least, and half of the longest time.
	// The chunkservers have written it back by then, so its sync is cheap. An idle client
	// then needs no chunkserver to close.
	SyncClosedAfter = time.Minute
)

// unsyncedFiles is the closed files whose data this client wrote and did not sync. A file
// leaves the table when it is synced or deleted, or when its sync fails. Sync reports that failure.
type unsyncedFiles struct {
	fs *FS

	mu       sync.Mutex // a leaf; guards what follows
	m        map[ashlar.Inode]*unsyncedFile
	lost     map[ashlar.Inode]error // files whose sync here found a loss that no fsync has reported
	added    uint64
	aging    bool  // the timer of SyncClosedAfter is set
	trimming bool  // the older half is being synced
	err      error // data was lost or not synced, and Sync has not reported it
}

// unsyncedFile is an immutable entry of unsyncedFiles.
type unsyncedFile struct {
	ref   *Ref
	size  uint64
	order uint64
}

// Sync puts everything that was written or changed through this FS on stable storage, as
// syncfs(2) does. It reports, once, a failed write that no close or fsync has reported.
func (fs *FS) Sync(ctx context.Context) error {
	err := fs.FlushAll(ctx)
	var g errgroup.Group
	g.SetLimit(syncsAtOnce)
	for _, i := range fs.files.all() { // first: a file that is closed meanwhile moves to the table
		g.Go(func() error {
			ctx, cancel := fs.work.Bounded(ctx)
			defer cancel()
			err := i.syncOwnWrites(ctx)
			i.mu.Lock()
			defer i.mu.Unlock()
			if i.deletedAndClosed() {
				return nil
			}
			if lost := i.failed.takeUnreported(); lost != nil {
				return fmt.Errorf("cannot write inode %d: %w", i.id, lost)
			}
			return err
		})
	}
	return cmp.Or(err, g.Wait(), fs.unsynced.sync(ctx, fs.unsynced.oldestFirst(), syncsAtOnce), fs.unsynced.takeError())
}

// deletedAndClosed reports whether no program here can read the file again. Its lost writes are then
// not an error. mu must be held.
func (i *inode) deletedAndClosed() bool {
	return i.handles == 0 && i.known.valid && i.known.attr.Nlink == 0
}

// syncOwnWrites syncs the object if it has unsynced writes of this client.
func (i *inode) syncOwnWrites(ctx context.Context) error {
	i.mu.Lock()
	ref, size, plain := i.known.ref, i.size(), i.stored.plain
	clean := i.stored.synced == plain
	i.mu.Unlock()
	if clean {
		return nil
	}
	if err := i.noteLoss(i.fs.syncRef(ctx, ref, size)); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stored.synced = max(i.stored.synced, plain)
	return nil
}

// noteLoss returns the error of a sync. If writes were lost, every open handle reports that too.
func (i *inode) noteLoss(err error) error {
	if errors.Is(err, object.ErrUnsyncedLost) {
		i.fs.powerLosses.Add(1)
		i.fs.o.Logger.Error("write lost: a sync found that earlier writes to the file were not stored", "inode", i.id, "err", err)
		i.mu.Lock()
		defer i.mu.Unlock()
		i.fail(err)
	}
	return err
}

// syncRef syncs the data of a file that need not be open. A deleted file has none.
func (fs *FS) syncRef(ctx context.Context, ref *Ref, size uint64) error {
	for pause := background.NewBackoff(); size > 0; {
		err := fs.o.Data.Sync(ctx, ref, size)
		if !errors.Is(err, ashlar.WrongGeneration) {
			return err
		}
		var e wire.Entry // it was truncated or cloned since
		err = fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: ref.Owner}, &e)
		if errors.Is(err, ashlar.Stale) {
			return nil
		}
		if err == nil && e.Object.Layer == ref.Layer && e.Object.Gen == ref.Gen && e.Object.Grant == ref.Grant { // that is still in progress
			err = fs.work.Pause(ctx, &pause)
		}
		if err != nil {
			return err
		}
		ref, size = &Ref{Object: e.Object, Owner: ref.Owner, Unsynced: ref.Unsynced}, max(size, e.Attr.Size)
	}
	return nil
}

// keep takes over the unsynced writes of a file whose last handle goes. files.mu and
// inode.mu must be held.
func (u *unsyncedFiles) keep(i *inode) {
	lost := i.failed.takeUnreported()
	if i.deletedAndClosed() {
		return
	}
	if lost == nil && i.stored.synced == i.stored.plain {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if lost != nil {
		u.err = fmt.Errorf("cannot store the buffered writes of the closed file with inode %d: %w", i.id, lost)
	}
	if i.stored.synced == i.stored.plain {
		return
	}
	u.added++
	u.m[i.id] = &unsyncedFile{ref: i.known.ref, size: i.size(), order: u.added}
	u.age()
	if len(u.m) > u.fs.o.UnsyncedMax && !u.trimming && u.fs.work.Base.Err() == nil {
		u.trimming = true
		u.fs.work.Go(u.trim)
	}
}

// age has the files that are in the table now synced after SyncClosedAfter. mu must be held.
func (u *unsyncedFiles) age() {
	if u.aging || len(u.m) == 0 || u.fs.work.Base.Err() != nil {
		return
	}
	u.aging = true
	last := u.added
	u.fs.o.Clock.AfterFunc(SyncClosedAfter, func() {
		old := slices.DeleteFunc(u.oldestFirst(), func(f *unsyncedFile) bool { return f.order > last })
		_ = u.sync(u.fs.work.Base, old, agedSyncsAtOnce) // the next round tries again
		u.mu.Lock()
		defer u.mu.Unlock()
		u.aging = false
		u.age()
	})
}

// writesOf returns the unsynced writes of a file that is being opened.
func (u *unsyncedFiles) writesOf(ino ashlar.Inode) *object.Unsynced {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f := u.m[ino]; f != nil {
		return f.ref.Unsynced
	}
	return new(object.Unsynced)
}

// drop forgets a file that has lost its last name.
func (u *unsyncedFiles) drop(ino ashlar.Inode) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.m, ino)
	delete(u.lost, ino)
}

// takeLoss returns, once, the loss that a sync of the closed file has found. The object layer
// reports a loss only once, so a later fsync would succeed without this.
func (u *unsyncedFiles) takeLoss(ino ashlar.Inode) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	err := u.lost[ino]
	delete(u.lost, ino)
	return err
}

// full tells whether files are closed faster than the background syncs them, or too many losses
// are unreported.
func (u *unsyncedFiles) full() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.m)+len(u.lost) >= 2*u.fs.o.UnsyncedMax
}

// trim syncs the older half. The chunkservers have usually written it back already.
func (u *unsyncedFiles) trim() {
	all := u.oldestFirst()
	_ = u.sync(u.fs.work.Base, all[:(len(all)+1)/2], syncsAtOnce) // the next close tries again
	u.mu.Lock()
	defer u.mu.Unlock()
	u.trimming = false
}

func (u *unsyncedFiles) oldestFirst() []*unsyncedFile {
	u.mu.Lock()
	all := slices.Collect(maps.Values(u.m))
	u.mu.Unlock()
	slices.SortFunc(all, func(a, b *unsyncedFile) int { return cmp.Compare(a.order, b.order) })
	return all
}

// sync syncs files and removes them from the table. It fails only when ctx ends or a soft mount
// times out, and then leaves the remaining files in the table. Other failures are kept for takeError.
func (u *unsyncedFiles) sync(ctx context.Context, files []*unsyncedFile, atOnce int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for _, f := range files {
		g.Go(func() error {
			ctx, cancel := u.fs.work.Bounded(ctx)
			defer cancel()
			ino := f.ref.Owner
			err := u.fs.syncRef(ctx, f.ref, f.size)
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("cannot sync inode %d: %w", ino, err)
			}
			u.mu.Lock()
			defer u.mu.Unlock()
			if err != nil {
				u.fs.o.Logger.Error("cannot sync a closed file", "inode", ino, "err", err)
				u.err = fmt.Errorf("cannot sync inode %d: %w", ino, err)
			}
			if errors.Is(err, object.ErrUnsyncedLost) {
				u.lost[ino] = err
			}
			if u.m[ino] == f { // otherwise it was written again meanwhile
				delete(u.m, ino)
			}
			return nil
		})
	}
	return g.Wait()
}

func (u *unsyncedFiles) takeError() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	err := u.err
	u.err = nil
	return err
}
