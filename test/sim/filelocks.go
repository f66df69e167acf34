package sim

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

// What clients do with locks of files as programs on a mount do: through the view that
// caches them, which grants some itself.
const (
	lockedBytes = 2 // of each shared file
	locksInRow  = 4 // taken of one file, at most
)

// lockFiles takes locks of a shared file, one after the other.
func (w *worker) lockFiles() {
	f := w.rng.IntN(sharedFiles)
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	h, err := w.open(ctx, w.c.shared[f].inode, file.Read|file.Write)
	if tolerate(err) {
		return
	}
	defer leave(h) // which gives up what is left
	for range 1 + w.rng.IntN(locksInRow) {
		if !w.lockByte(h, f, w.rng.Uint64N(lockedBytes)) {
			return
		}
	}
}

// lockByte locks a byte of a file, holds it for a while, and gives it up.
func (w *worker) lockByte(h *file.Handle, f int, at uint64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	conn := w.files.conn
	in, ended, err := conn.WaitSession(ctx)
	if tolerate(err) {
		return false
	}
	l := wire.Lock{Class: wire.LockPOSIX, Type: wire.Exclusive, Owner: w.value(), Start: at, End: at}
	mode := wire.EX
	if w.rng.IntN(3) == 0 {
		l.Type, mode = wire.Shared, wire.PR
	}
	key := nfswork.LockKey(sharedName(f), at)
	granted := true
	if w.rng.IntN(2) == 0 {
		granted, err = h.SetLock(ctx, l)
	} else {
		err = h.WaitLock(ctx, l)
	}
	w.c.trace.add("client %d locks %s in %v: %v %v", w.id, key, mode, granted, err)
	held := &held{name: w.name, conn: conn, mode: mode, since: w.c.trace.Now(), ended: ended}
	if tolerate(err) || !granted || conn.Session() != in || !held.sure() {
		return err == nil
	}
	w.take(key, held)
	<-time.After(time.Duration(w.rng.Int64N(int64(lockHoldMax / locksInRow))))
	if !held.sure() {
		w.checkRecovery(h, key, held, in)
	}
	w.c.holders.gone(key, held)
	l.Type = wire.Unlocked
	_, err = h.SetLock(ctx, l)
	return !tolerate(err)
}

// checkRecovery checks a lock whose session in may have expired. If the client has it back in the
// next session, nobody may have been granted a conflicting lock meanwhile.
func (w *worker) checkRecovery(h *file.Handle, key string, l *held, in ashlar.SessionID) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	conn := w.files.conn
	for conn.LeaseLeft() <= 0 && ctx.Err() == nil {
		<-time.After(lockHoldMax / locksInRow)
	}
	now, ended, err := conn.WaitSession(ctx)
	if tolerate(err) || now == in {
		return
	}
	err = h.CheckLocks(ctx)
	w.c.trace.add("client %d recovers %s: %v", w.id, key, err)
	again := &held{conn: conn, ended: ended}
	if err == nil && w.c.holders.displaced(l) && again.sure() {
		w.wrong("lock %s: %s has it back after a lost session, although another client held it meanwhile", key, l.name)
	}
}
