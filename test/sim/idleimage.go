package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A virtual machine has an image open and is mostly idle. Meanwhile a backup job takes and
// deletes snapshots, so the layer that the owner knows is merged and forgotten.

const (
	idleImageName = "default/idle"
	backupPause   = 700 * time.Millisecond // the longest, after each snapshot
	idlePause     = 8 * time.Second        // the longest, after the last snapshot
)

// idleOffsets has a block whose checksum is not in the first page of its chunk file.
var idleOffsets = []uint64{0, 30 * ashlar.RegionSize, ashlar.ChunkSizeImage}

// makeIdleImage makes the image.
func (r *run) makeIdleImage(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		info, err := k.CreateImage(ctx, idleImageName, sdk.CreateImage{Size: 2 * ashlar.ChunkSizeImage})
		if err == nil {
			r.c.idleImage = r.c.expect(&item{name: idleImageName, inode: info.Inode, offsets: idleOffsets, key: "idle"})
		}
		return err
	})
}

// useIdleImage opens the image, and uses it before and after a backup job.
func (w *worker) useIdleImage() {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	if w.client.id != 1 {
		<-w.stop // one host is enough
		return
	}
	err := w.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		image, err := k.OpenImage(ctx, idleImageName, sdk.OpenImage{Wait: true})
		if err != nil {
			return err
		}
		process := int(w.value())
		w.touchImage(image, process)
		backups := 1 + w.rng.IntN(5)
		for range backups {
			w.backUpImage(backups == 1 || w.rng.IntN(10) == 0)
			w.linger(backupPause)
		}
		w.awaitRestart()
		w.touchImage(image, process)
		return nil
	})
	tolerate(err)
	w.c.trace.add("client %d leaves the idle image: %v", w.id, err)
}

// awaitRestart leaves the image idle until a chunkserver has started again, or for idlePause.
// A primary also remembers deleted layers in memory, which hides a forgotten tombstone until then.
func (w *worker) awaitRestart() {
	for n, end := w.c.chunkserverStarts, time.Now().Add(idlePause); w.c.chunkserverStarts == n && !isClosed(w.stop) && time.Now().Before(end); {
		w.linger(backupPause)
	}
}

// touchImage reads or writes each block of the image.
func (w *worker) touchImage(image *sdk.Image, process int) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	for _, i := range w.rng.Perm(len(idleOffsets)) {
		o := history.Op{Client: w.id, Kind: history.BlockRead, Key: fmt.Sprintf("%s/%d", w.c.idleImage.key, i), Call: w.now()}
		if w.rng.IntN(2) == 0 || w.c.unanswered.full(o.Key) {
			b := make([]byte, history.BlockSize)
			w.answerRead(&o, b, image.ReadAt(ctx, b, idleOffsets[i]))
			continue
		}
		o.Kind, o.Process, o.Value, o.Sync = history.BlockWrite, process, w.value(), w.c.conf.syncs(w.rng)
		w.begin(&o)
		w.answer(&o, image.WriteAt(ctx, blockOf(o.Value), idleOffsets[i], o.Sync))
		w.end(&o)
	}
}

// backUpImage takes a snapshot in another session and reads it. Unless it is to keep it, it then deletes it.
func (w *worker) backUpImage(keep bool) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	tag := fmt.Sprintf("backup%d", w.value())
	name := idleImageName + "@" + tag
	err := w.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		call := w.now()
		if err := k.SnapshotImage(ctx, name); err != nil {
			return err
		}
		info, err := k.Image(ctx, idleImageName)
		if err != nil {
			return err
		}
		it := w.c.expectSnapshot(w.c.idleImage, 0, name, info.Snapshot(tag).Inode, call)
		if _, err := w.readItem(ctx, it); err != nil || keep {
			return err
		}
		it.removed = true
		return k.DeleteImageSnapshot(ctx, name)
	})
	tolerate(err)
	w.c.trace.add("client %d backs up %s: %v", w.id, name, err)
}
