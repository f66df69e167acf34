package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// privatePause is the longest time that a private file waits between two calls.
	privatePause = 300 * time.Millisecond
	// orphanGrace is the limit on how long an unlinked open file outlives its session.
	orphanGrace = "master.OrphanGraceDefault"
)

// usePrivate writes a file that no other client touches, and reads it back. It closes the file in
// between, or unlinks it while it is open. A pause or a partition that ends the session must lose
// nothing of it. Where disks fail, data may be lost, but a call must report that.
func (w *worker) usePrivate() {
	ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	began, dir, name := w.now(), w.c.private[w.name], fmt.Sprintf("private%d", w.value())
	session, unlink := v.conn.Session(), w.rng.IntN(3) == 0
	want, got, err := w.writeAndReadBack(ctx, v.fs, dir, name, unlink)
	w.c.trace.add("client %d reads back %s, unlinked %v: %v", w.id, name, unlink, err)
	_, shortGrace := w.c.conf.Limits[orphanGrace]
	expired := unlink && shortGrace && (session == 0 || v.conn.Session() != session)
	switch {
	case exOutageReported.applies(err != nil && w.c.outageSince(began)):
	case want == nil && errors.Is(err, ashlar.OutcomeUnknown): // the create was with the masters when the session ended
		exRequestError.count()
	case exSnapshotDropsAppends.applies(errors.Is(err, errFrozenMeanwhile)), w.c.damageExplains(err):
	case err == nil && !bytes.Equal(got, want):
		w.wrong("%s has %d bytes at %v that differ from the %d written, and no call reported an error", name, len(got), w.c.trace.Now(), len(want))
	case err != nil && !exExpiredOrphan.applies(expired) && !exErrorsAfterDiskFault.applies(w.c.disksFailed):
		w.wrong("%s, which only client %d uses, at %v: %w", name, w.id, w.c.trace.Now(), err)
	}
	_, _ = v.fs.Remove(ctx, ashlar.Cred{Checked: true}, dir, name, false) // it may stay
}

// errFrozenMeanwhile is a reported loss that the failure model allows: the session expired, and a
// snapshot has frozen the file while its appended data was not committed.
var errFrozenMeanwhile = errors.New("a snapshot has frozen the file")

func (w *worker) writeAndReadBack(ctx context.Context, fs *file.FS, dir ashlar.Inode, name string, unlink bool) (want, got []byte, err error) {
	cred := ashlar.Cred{Checked: true}
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: dir, Name: name, Mode: 0o666, Exclusive: true}, file.Read|file.Write)
	if err != nil {
		return nil, nil, fmt.Errorf("create: %w", err)
	}
	first := h.Object().Layer
	defer func() {
		if errors.Is(err, metacache.ErrSessionExpired) && h != nil && h.Object().Layer != first {
			err = errors.Join(err, errFrozenMeanwhile)
		}
	}()
	records := 1 + w.rng.IntN(8)
	unlinkAt := w.rng.IntN(records)
	for i := range records {
		if i > 0 {
			w.linger(privatePause)
		}
		if unlink && i == unlinkAt {
			_, _ = fs.Remove(ctx, cred, dir, name, false) // the data must stay, whether or not the name does
		}
		record := blockOf(w.value())[:recordSize]
		err = errors.Join(err, h.WriteAt(ctx, record, uint64(len(want))))
		if want = append(want, record...); w.rng.IntN(8) == 0 {
			err = errors.Join(err, h.Sync(ctx, false))
		}
	}
	if err != nil || !unlink {
		if err = errors.Join(err, h.Close(ctx)); err != nil {
			return want, nil, fmt.Errorf("write: %w", err)
		}
		if h, err = fs.Open(ctx, cred, h.Inode(), file.Read); err != nil {
			return want, nil, fmt.Errorf("open after close: %w", err)
		}
	}
	w.linger(privatePause)
	got = make([]byte, len(want)+1)
	n, err := h.ReadAt(ctx, got, 0)
	return want, got[:n], errors.Join(err, h.Sync(ctx, false), h.Close(ctx))
}
