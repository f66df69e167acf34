package file

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/names"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// guardLateTruncation returns the error of a request that sets a file's size. If the request may
// still take effect, later changes of the file wait until its outcome is known (I-7).
func (fs *FS) guardLateTruncation(ctx context.Context, ino ashlar.Inode, err error) error {
	if err == nil || !names.Unsure(ctx, err) {
		return err
	}
	known := make(chan struct{})
	fs.truncations.Store(ino, known)
	fs.work.Go(func() {
		fs.resolveTruncation(ino)
		fs.truncations.CompareAndDelete(ino, known)
		close(known)
	})
	return err
}

// resolveTruncation reads a file's attributes until no cut is pending. The leader evaluates this
// request in order with all changes, and begins no abandoned truncation afterwards.
func (fs *FS) resolveTruncation(ino ashlar.Inode) {
	ctx := fs.work.Base
	for pause := background.NewBackoff(); ; {
		var e wire.Entry
		err := fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: ino}, &e)
		if err == nil && !e.Unsettled {
			fs.files.Take(&e, false)
			fs.Doubt(ino) // the kernel may have cached the old content again
			return
		}
		if err != nil && !names.Unsure(ctx, err) || fs.work.Pause(ctx, &pause) != nil {
			return
		}
	}
}

// lateTruncation returns a channel that is closed when the outcome of the file's abandoned
// truncation is known, or nil if there is no such truncation.
func (i *inode) lateTruncation() <-chan struct{} {
	v, _ := i.fs.truncations.Load(i.id)
	known, _ := v.(chan struct{})
	return known
}

// awaitTruncation waits for the outcome of an abandoned truncation.
func (i *inode) awaitTruncation(ctx context.Context) error {
	for known := i.lateTruncation(); known != nil; known = i.lateTruncation() {
		if err := i.fs.work.WaitAtMost(ctx, known, -1); err != nil {
			return err
		}
	}
	return nil
}

// lockIO locks io exclusively, at a time when no abandoned truncation can take effect.
func (i *inode) lockIO(ctx context.Context) error { return i.lockAfterTruncation(ctx, &i.io) }

// shareIO is lockIO for a shared lock.
func (i *inode) shareIO(ctx context.Context) error { return i.lockAfterTruncation(ctx, i.io.RLocker()) }

func (i *inode) lockAfterTruncation(ctx context.Context, l sync.Locker) error {
	for {
		if l.Lock(); i.lateTruncation() == nil {
			return nil
		}
		l.Unlock() // a caller with an earlier deadline must not wait for the lock meanwhile
		if err := i.awaitTruncation(ctx); err != nil {
			return err
		}
	}
}
