package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/blockdev"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// What clients do with the image: whoever has its lock owns it, for some requests,
// and others take snapshots of it.
const (
	imageOps      = 40          // about, before the owner gives it up
	snapshotEvery = time.Second // at most
	imageLock     = "image"
)

// image is a block device that one client owns at a time.
type image struct {
	item     *item
	ref      *object.Ref
	snapshot time.Time // when the last one began
}

// ownedImage is the image as a client has it, nil for most.
type ownedImage struct {
	dev     *blockdev.Device
	held    *held
	process int // what is written while it is owned, for the history
}

// useImage owns the image, uses it, or takes a snapshot of it.
func (w *worker) useImage() {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	switch {
	case w.image == nil && w.rng.IntN(4) == 0:
		w.snapshotImage(ctx)
	case w.image == nil:
		w.takeImage(ctx)
	case w.rng.IntN(imageOps) == 0:
		w.giveImage(ctx)
	default:
		w.imageBlock(ctx)
	}
}

// takeImage waits for the image's lock, and opens it.
func (w *worker) takeImage(ctx context.Context) {
	if !w.payLocks(ctx) {
		return
	}
	in, ended, err := w.conn.WaitSession(ctx)
	if tolerate(err) {
		return
	}
	n := wire.SetName{Name: imageLock, Holder: w.value(), Mode: wire.EX}
	a := &asked{in: in, key: n.Name, mode: n.Mode, wait: &wire.WaitName{ID: w.value(), Want: n}}
	n.Mode = wire.NoLock
	a.free = &n
	w.owed = append(w.owed, a)
	granted, _ := a.send(ctx, w, a.wait)
	i := &ownedImage{held: w.holds(a, ended), process: int(w.value())}
	if !granted || !i.held.sure() {
		w.withdraw(a)
		return
	}
	w.take(a.key, i.held)
	w.c.before[a.key] = []int{i.process}
	lookup := func(ctx context.Context) (wire.Object, uint64, error) {
		var e wire.Entry
		err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: w.c.image.ref.Owner}, &e)
		return e.Object, e.Attr.Size, err
	}
	o, size, err := lookup(ctx)
	if tolerate(err) {
		w.c.holders.gone(a.key, i.held)
		return // the lock is owed
	}
	ref := *w.c.image.ref
	ref.Object = o
	i.dev = blockdev.New(blockdev.Options{
		Data: w.store, Ref: &ref, Size: size, BlockSize: history.BlockSize, Lease: w.conn.LeaseLeft, Lookup: lookup, Clock: w.clock,
		ObjectLifetime: w.c.conf.ObjectLifetime,
	})
	w.owned.Store(i)
	select {
	case <-ended: // before anybody could tell it
		i.dev.End()
	default:
	}
	w.image = i
}

// giveImage gives the image up when nothing is written to it any more.
func (w *worker) giveImage(ctx context.Context) {
	if err := w.image.dev.Close(ctx); tolerate(err) {
		return // it stays this client's
	}
	w.c.holders.gone(imageLock, w.image.held)
	w.image = nil
	w.payLocks(ctx)
}

// imageBlock reads or writes a block of the image.
func (w *worker) imageBlock(ctx context.Context) {
	block := w.rng.IntN(blocksEach)
	off := uint64(block) * uint64(w.c.image.ref.Layout.ChunkSize)
	o := history.Op{Client: w.id, Key: fmt.Sprintf("image/%d", block), Kind: history.BlockRead, Call: w.now()}
	b := make([]byte, history.BlockSize)
	if w.rng.IntN(2) == 0 || w.c.unanswered.full(o.Key) {
		w.answerRead(&o, b, w.image.dev.ReadAt(ctx, b, off))
	} else {
		o.Kind, o.Process, o.Value = history.BlockWrite, w.image.process, w.value()
		history.Fill(b, o.Value)
		o.Sync = w.c.conf.syncs(w.rng)
		w.begin(&o)
		w.answer(&o, w.image.dev.WriteAt(ctx, b, off, o.Sync))
		w.end(&o)
	}
	select {
	case <-w.image.dev.Ended():
		w.image = nil
	default:
	}
}

// snapshotImage clones the image as it is: its owner goes on with another layer.
func (w *worker) snapshotImage(ctx context.Context) {
	if time.Since(w.c.image.snapshot) < snapshotEvery {
		return
	}
	w.c.image.snapshot = time.Now()
	n := w.value()
	var e wire.Entry
	call, m := w.now(), &wire.Clone{Source: w.c.image.ref.Owner, Parent: w.c.archive, Name: fmt.Sprintf("snapshot%d", n)}
	err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &e)
	w.c.trace.add("snapshot %d of the image: %v", n, err)
	if !tolerate(err) {
		w.useSnapshot(ctx, w.c.expectSnapshot(w.c.image.item, m.Parent, m.Name, e.Attr.Inode, call))
	}
}
