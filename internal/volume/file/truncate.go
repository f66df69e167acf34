package file

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lateTruncations tracks the abandoned truncations whose outcome is unknown.
type lateTruncations struct {
	fs    *FS
	known sync.Map // a channel for each inode, open or not: see pending
}

// guard returns the error of a request that sets a file's size. If the request may
// still take effect, later changes of the file wait until its outcome is known (I-7).
func (t *lateTruncations) guard(ctx context.Context, ino ashlar.Inode, err error) error {
	if err == nil || !metacache.Unsure(ctx, err) {
		return err
	}
	known := make(chan struct{})
	t.known.Store(ino, known)
	t.fs.work.Go(func() {
		_ = t.fs.AwaitTruncation(t.fs.work.Base, ino) // it fails only if the file or the mount is gone
		t.known.CompareAndDelete(ino, known)
		close(known)
	})
	return err
}

// AwaitTruncation reads a file's attributes until no cut is pending. The leader evaluates this
// request in order with all changes, and begins no abandoned truncation afterwards.
func (fs *FS) AwaitTruncation(ctx context.Context, ino ashlar.Inode) error {
	for pause := background.NewBackoff(); ; {
		var e wire.Entry
		err := fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: ino}, &e)
		if err == nil && !e.Unsettled {
			fs.files.Take(&e, false)
			fs.Doubt(ino) // the kernel may have cached the old content again
			return nil
		}
		if err != nil && !metacache.Unsure(ctx, err) {
			return err
		}
		if err := fs.work.Pause(ctx, &pause); err != nil {
			return err
		}
	}
}

// pending returns a channel that is closed when the outcome of the file's abandoned
// truncation is known, or nil if there is no such truncation.
func (t *lateTruncations) pending(ino ashlar.Inode) <-chan struct{} {
	v, _ := t.known.Load(ino)
	known, _ := v.(chan struct{})
	return known
}

// await waits for the outcome of an abandoned truncation.
func (t *lateTruncations) await(ctx context.Context, ino ashlar.Inode) error {
	for known := t.pending(ino); known != nil; known = t.pending(ino) {
		if err := t.fs.work.WaitAtMost(ctx, known, -1); err != nil {
			return err
		}
	}
	return nil
}

// lockIO locks io exclusively, at a time when no abandoned truncation can take effect.
func (i *inode) lockIO(ctx context.Context) error {
	return i.fs.truncations.lockAfter(ctx, i.id, &i.io)
}

// shareIO is lockIO for a shared lock.
func (i *inode) shareIO(ctx context.Context) error {
	return i.fs.truncations.lockAfter(ctx, i.id, i.io.RLocker())
}

func (t *lateTruncations) lockAfter(ctx context.Context, ino ashlar.Inode, l sync.Locker) error {
	for {
		if l.Lock(); t.pending(ino) == nil {
			return nil
		}
		l.Unlock() // a caller with an earlier deadline must not wait for the lock meanwhile
		if err := t.await(ctx, ino); err != nil {
			return err
		}
	}
}
