package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

// NFS clients keep data and names for as long as the change attribute says that they are
// current. These jobs check what such a cache relies on.

const (
	busyDir     = "busy"
	busyFile    = "existing"
	reopenPause = 2 * time.Second
	// overwritePause is the longest time between an overwrite and the close. A gateway commits
	// the file's times at the close, or after a second.
	overwritePause = time.Second
)

// cachedFile is the content of a file and the change attribute that it had.
type cachedFile struct {
	change uint64
	values []uint64
	read   int64 // the time of the read
}

// revalidate reads a shared file. If its change attribute is what it was at the last read, its
// content must be too.
func (k *mounter) revalidate(w *worker) nfswork.Job {
	cache := map[string]cachedFile{}
	return func(_ *nfswork.Worker, ctx context.Context) error {
		w.linger(leisure)
		name, now := sharedName(w.rng.IntN(sharedFiles)), cachedFile{read: w.now()}
		f, err := k.mount.Open(ctx, k.mount.Root(), name, nfstest.How{Access: nfstest.Read})
		if err != nil {
			return fmt.Errorf("open %s: %w", name, err)
		}
		b := make([]byte, sharedBlocks*history.BlockSize)
		_, err = f.ReadAt(ctx, b, 0)
		after, aerr := k.mount.GetAttr(ctx, f.Attr.Handle)
		if err = errors.Join(err, aerr, f.Close(ctx)); err != nil || after.Change != f.Attr.Change {
			return err
		}
		now.change = after.Change
		for block := range slices.Chunk(b, history.BlockSize) {
			now.values = append(now.values, history.Values(block)...)
		}
		old, ok := cache[name]
		cache[name] = now
		if ok && old.change == now.change && !slices.Equal(old.values, now.values) && !exChecksEndAtOutage.applies(k.c.outageSince(0)) {
			return fmt.Errorf("%s held the values %v at %d and now holds %v, with the same change attribute", name, old.values, old.read, now.values)
		}
		return nil
	}
}

// overwrittenName is the name of the file that only the n-th NFS client writes.
func overwrittenName(n int) string { return fmt.Sprint("overwritten", n) }

// overwrite replaces the data of a file with DATA_SYNC. The change attribute must move, even if
// the gateway dies before it commits the file's times. No other client uses the file, because its
// writes would move the attribute too.
func (k *mounter) overwrite(w *worker) nfswork.Job {
	name := overwrittenName(k.id - firstMounter)
	return func(_ *nfswork.Worker, ctx context.Context) error {
		f, err := k.mount.Open(ctx, k.mount.Root(), name, nfstest.How{Access: nfstest.Write})
		if err != nil {
			return fmt.Errorf("open %s: %w", name, err)
		}
		if err := f.WriteDataSync(ctx, blockOf(w.value())[:recordSize], 0); err != nil {
			return errors.Join(fmt.Errorf("write %s: %w", name, err), f.Close(ctx))
		}
		w.linger(overwritePause)
		after, err := k.mount.GetAttr(ctx, f.Attr.Handle)
		if err == nil && after.Change == f.Attr.Change {
			err = fmt.Errorf("%s was overwritten and still has the change attribute %d", name, after.Change)
		}
		return errors.Join(err, f.Close(ctx))
	}
}

// reopen opens an existing file with O_CREAT while another name of its directory changes. The
// server must not report that change as the open's own.
func (k *mounter) reopen(w *worker) nfswork.Job {
	return func(_ *nfswork.Worker, ctx context.Context) error {
		w.linger(reopenPause)
		dir, err := k.mount.Lookup(ctx, k.mount.Root(), busyDir)
		if err != nil {
			return fmt.Errorf("look up %s: %w", busyDir, err)
		}
		name, made := fmt.Sprintf("new%d", w.value()), make(chan error, 1)
		go func() {
			_, err := k.mount.Mkdir(ctx, dir.Handle, name, 0o777)
			made <- err
		}()
		w.linger(syncMax)
		f, err := k.mount.Open(ctx, dir.Handle, busyFile, nfstest.How{Create: nfstest.Unchecked})
		if err == nil {
			if c := f.Dir; c.Atomic && c.Before != c.After {
				err = fmt.Errorf("an OPEN that made nothing reports an atomic change of its directory: %+v", c)
			}
			err = errors.Join(err, f.Close(ctx))
		}
		if merr := <-made; merr != nil {
			return errors.Join(err, merr)
		}
		return errors.Join(err, k.mount.Rmdir(ctx, dir.Handle, name))
	}
}
