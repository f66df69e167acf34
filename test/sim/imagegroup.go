package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A virtual machine writes a counter to its two disks in turn, while a backup job takes snapshots of
// both. In every state that existed, the second disk has the value of the first, or the one before it.

const withImageGroups = "image-groups"

var groupImages = []string{"default/first", "default/second"}

// makeImageGroup makes the images.
func (r *run) makeImageGroup(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		for _, name := range groupImages {
			if _, err := k.CreateImage(ctx, name, sdk.CreateImage{Size: ashlar.ChunkSizeImage}); err != nil {
				return err
			}
		}
		return nil
	})
}

// useImageGroup takes one pair of snapshots while the counter is written.
func (w *worker) useImageGroup() {
	if w.client.id != 1 {
		<-w.stop // one host is enough
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	err := w.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		var disks []*sdk.Image
		for _, name := range groupImages {
			disk, err := k.OpenImage(ctx, name, sdk.OpenImage{Wait: true})
			if err != nil {
				return err
			}
			disks = append(disks, disk)
		}
		counter := w.value() << 16
		write := func() error {
			counter++
			for _, disk := range disks {
				if err := disk.WriteAt(ctx, blockOf(counter), 0, true); err != nil {
					return err
				}
			}
			return nil
		}
		if err := write(); err != nil {
			return err
		}
		first, tag := counter, fmt.Sprint("@pair", w.value())
		taken, written := make(chan struct{}), make(chan error, 1)
		go func() {
			var err error
			for err == nil && !isClosed(taken) {
				err = write()
				time.Sleep(time.Millisecond)
			}
			written <- err
		}()
		w.linger(10 * time.Millisecond)
		err := w.command(ctx, func(ctx context.Context, job *sdk.Client, _ *sdk.Volume) error {
			return job.SnapshotImages(ctx, groupImages[0]+tag, groupImages[1]+tag)
		})
		if err != nil && ashlar.KindOf(err) == ashlar.Other && ctx.Err() == nil {
			w.wrong("the snapshots %s failed with an internal error: %v", tag, err)
		}
		close(taken)
		if werr := <-written; err != nil {
			return errors.Join(err, werr)
		}
		return w.checkImageGroup(ctx, k, tag, first)
	})
	tolerate(err)
	w.c.trace.add("client %d leaves the group of images: %v", w.id, err)
	w.linger(backupPause)
}

// checkImageGroup checks a pair of snapshots that was taken after the value first was written, and deletes it.
func (w *worker) checkImageGroup(ctx context.Context, k *sdk.Client, tag string, first uint64) error {
	var values [2]uint64
	for i, name := range groupImages {
		snapshot, err := k.OpenImage(ctx, name+tag, sdk.OpenImage{ReadOnly: true})
		if err != nil {
			return err
		}
		b := make([]byte, history.BlockSize)
		if err := errors.Join(snapshot.ReadAt(ctx, b, 0), snapshot.Close(ctx)); err != nil {
			return err
		}
		if values[i], err = history.Value(b); exTornWrite.applies(err != nil) {
			return err // a power loss may tear a write that was never acknowledged
		}
	}
	if values[1] < first || values[0] != values[1] && values[0] != values[1]+1 {
		w.wrong("the snapshots %s have the counters %d, which is no state since %d was written to both images", tag, values, first)
	}
	w.c.trace.add("the snapshots %s have the counters %d", tag, values)
	return errors.Join(k.DeleteImageSnapshot(ctx, groupImages[0]+tag), k.DeleteImageSnapshot(ctx, groupImages[1]+tag))
}
