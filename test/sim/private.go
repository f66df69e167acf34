package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// privatePause is the longest time that a private file waits between two calls.
const privatePause = 300 * time.Millisecond

// usePrivate writes a file that no other client touches, closes it, and reads it back. A
// pause or a partition that ends the session must lose nothing of it. Where disks fail, data
// may be lost, but a call must report that.
func (w *worker) usePrivate() {
	ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	began, dir, name := w.now(), w.c.private[w.name], fmt.Sprintf("private%d", w.value())
	want, got, err := w.writeAndReadBack(ctx, v.fs, dir, name)
	w.c.trace.add("client %d reads back %s: %v", w.id, name, err)
	switch {
	case w.c.outageSince(began):
	case want == nil && errors.Is(err, ashlar.OutcomeUnknown): // the create was with the masters when the session ended
	case err == nil && !bytes.Equal(got, want):
		w.wrong("%s has %d bytes at %v that differ from the %d written, and no call reported an error", name, len(got), w.c.trace.Now(), len(want))
	case err != nil && !w.c.disksFailed:
		w.wrong("%s, which only client %d uses, at %v: %w", name, w.id, w.c.trace.Now(), err)
	}
	_, _ = v.fs.Remove(ctx, ashlar.Cred{Checked: true}, dir, name, false) // it may stay
}

func (w *worker) writeAndReadBack(ctx context.Context, fs *file.FS, dir ashlar.Inode, name string) (want, got []byte, err error) {
	cred := ashlar.Cred{Checked: true}
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: dir, Name: name, Mode: 0o666, Exclusive: true}, file.Write)
	if err != nil {
		return nil, nil, fmt.Errorf("create: %w", err)
	}
	for i := range 1 + w.rng.IntN(8) {
		if i > 0 {
			w.linger(privatePause)
		}
		record := blockOf(w.value())[:recordSize]
		err = errors.Join(err, h.WriteAt(ctx, record, uint64(len(want))))
		if want = append(want, record...); w.rng.IntN(8) == 0 {
			err = errors.Join(err, h.Sync(ctx, false))
		}
	}
	if err = errors.Join(err, h.Close(ctx)); err != nil {
		return want, nil, fmt.Errorf("write: %w", err)
	}
	reader, err := fs.Open(ctx, cred, h.Inode(), file.Read)
	if err != nil {
		return want, nil, fmt.Errorf("open after close: %w", err)
	}
	w.linger(privatePause)
	got = make([]byte, len(want)+1)
	n, err := reader.ReadAt(ctx, got, 0)
	return want, got[:n], errors.Join(err, reader.Sync(ctx, false), reader.Close(ctx))
}
