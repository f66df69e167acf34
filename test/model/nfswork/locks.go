package nfswork

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
)

const (
	locksMax = 3 // that are taken while a file is open
	holdMax  = 300 * time.Millisecond
)

// Opens that exclude each other as locks do.
var (
	alone   = nfstest.How{Access: nfstest.Read | nfstest.Write, Deny: nfstest.Read | nfstest.Write}
	reading = nfstest.How{Access: nfstest.Read, Deny: nfstest.Write}
)

// LockKey is what the lock of a byte of a file is called.
func LockKey(path string, at uint64) string { return fmt.Sprintf("byte %d of %s", at, path) }

// lock takes locks of a file, one after the other.
func (w *Worker) lock(ctx context.Context) error {
	path := w.anyFile()
	return w.with(ctx, path, nfstest.How{}, func(f *nfstest.File) error {
		for range 1 + w.Rand.IntN(locksMax) {
			if err := w.lockByte(ctx, f, path, uint64(w.Rand.IntN(w.Mount.work.Bytes))); err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *Worker) lockByte(ctx context.Context, f *nfstest.File, path string, at uint64) error {
	take, kind := f.Lock, nfstest.WriteLock
	if w.Rand.IntN(2) == 0 {
		take = f.TryLock
	}
	if w.Rand.IntN(3) == 0 {
		kind = nfstest.ReadLock
	}
	if err := take(ctx, kind, at, 1); errors.Is(err, nfstest.ErrDenied) {
		return nil
	} else if err != nil {
		return failed("lock", err)
	}
	w.hold(LockKey(path, at), kind == nfstest.ReadLock, nfstest.ErrDenied, func() error {
		return w.with(ctx, path, nfstest.How{}, func(other *nfstest.File) error { return other.TryLock(ctx, nfstest.WriteLock, at, 1) })
	})
	return failed("unlock", f.Unlock(ctx, at, 1))
}

// deny has a file open for a while in a way that denies others, unless another has. NFS 3 has no opens,
// so such a client uses blocks instead.
func (w *Worker) deny(ctx context.Context) error {
	if w.Mount.Version3() {
		return w.useBlocks(ctx)
	}
	path, how := w.Mount.work.Denied, alone
	if w.Rand.IntN(3) == 0 {
		how = reading
	}
	err := w.with(ctx, path, how, func(*nfstest.File) error {
		w.hold("opens of "+path, how == reading, nfstest.ErrShareDenied, func() error {
			return w.with(ctx, path, nfstest.How{}, func(*nfstest.File) error { return nil })
		})
		return nil
	})
	if errors.Is(err, nfstest.ErrShareDenied) {
		w.linger(holdMax)
		return nil
	}
	return err
}

// hold keeps what was granted for a while. In the end a rival must be refused: so its loss shows though
// no other client has asked for it.
func (w *Worker) hold(key string, shared bool, refusal error, rival func() error) {
	defer w.Notes.Hold(key, shared)()
	before := w.Mount.Counts().Sessions
	w.linger(holdMax)
	switch err := rival(); {
	case err == nil:
		w.Notes.Wrong(fmt.Errorf("%s: lost, and granted to another owner", key))
	case !errors.Is(err, refusal):
		w.judge(failed("a rival for "+key, err))
	case w.Mount.Counts().Sessions != before:
		w.Outlived++
	}
}
