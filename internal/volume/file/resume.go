package file

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// When the session has expired, a file that has locks or may have buffered writes is suspended: it keeps its
// buffers and sends nothing. The next session reclaims the lease and the locks (relock.go), and compares
// the file with the state on which the writes were based. Every client raises the version before it
// changes data (announce.go), so an equal state proves that no other client has written since.
//
//	active --session lost--> suspended --unchanged--> active: the writes continue
//	                             |
//	                             +------changed-----> active: the writes are discarded (I-7)
//
// A handle whose writes were discarded fails every later write, sync and close. A write that
// succeeded after the lost ones would leave a hole.

// recovery is the state of a file across expired sessions. inode.mu guards it.
type recovery struct {
	suspended chan struct{} // closed when the suspension ends; nil if there is none
	base      spool.Content // on which the buffered writes of a suspended file are based
	sent      spool.Content // that the last commit leads to; its answer may never come
	// moved says that the file got another layer while data beyond its committed size was in the
	// old one only.
	moved bool
	lease wire.LeaseMode // that a suspended file needs: shared if it has only locks

	firstTerm uint64 // a write that began in an earlier term is refused
	discards  uint64 // how often a lease was lost and not reclaimed
}

// sending records the state that a commit leads to. mu must be held.
func (i *inode) sending(m *wire.Commit) {
	i.recovery.sent = spool.ContentOf(&i.known.attr).After(m)
	i.spoolSent()
}

// continues reports whether a write that began in a term may still be buffered. mu must be held.
func (i *inode) continues(t *term) bool { return t.number >= i.recovery.firstTerm }

// suspension returns a channel that is closed when the file is active again, nil if it is active.
func (i *inode) suspension() <-chan struct{} {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.recovery.suspended
}

// resumed waits until the file is not suspended.
func (i *inode) resumed(ctx context.Context) error {
	for ch := i.suspension(); ch != nil; ch = i.suspension() {
		if err := i.fs.work.WaitAtMost(ctx, ch, -1); err != nil {
			return err
		}
	}
	return nil
}

// suspendOrDiscard is called when the session has expired. It reports whether the file is suspended,
// and whether that begins now. The caller then runs resume.
func (i *inode) suspendOrDiscard(locked bool) (suspended, begins bool) {
	fs := i.fs
	leased := fs.Holds(i.id) != wire.LeaseNone
	fs.files.mu.Lock()
	defer fs.files.mu.Unlock()
	i.mu.Lock()
	defer i.mu.Unlock()
	// A mapping may have dirty pages that are not known here.
	mayHaveWrites := i.known.valid && (i.buffered() || leased && i.opens.writes > 0)
	if i.recovery.suspended == nil {
		i.recovery.lease = wire.LeaseShared
	}
	if mayHaveWrites {
		i.recovery.lease = wire.LeaseExclusive
	}
	if i.recovery.suspended != nil {
		return true, false
	}
	if !mayHaveWrites && (!locked || !i.known.valid) || i.opens.resent || fs.files.m[i.id] != i {
		i.discard()
		return false, false
	}
	i.recovery.suspended, i.recovery.base, i.recovery.moved = make(chan struct{}), spool.ContentOf(&i.known.attr), false
	i.writebacks.endSending()
	i.opens.count(Direct, 1) // until resume ends
	return true, true
}

// buffered reports whether any write is not committed. mu must be held.
func (i *inode) buffered() bool {
	return i.unsaved.changed || i.writebacks.left > 0 || i.dirty.bytes > 0 || len(i.patches.list) > 0
}

// resume ends a suspension.
func (i *inode) resume() {
	fs := i.fs
	defer i.letGo(Direct)
	ctx, cancel := fs.work.Context()
	defer cancel()
	for pause := background.NewBackoff(); ; {
		i.commitMu.Lock() // a commit or a truncation in progress ends first
		in := fs.o.Meta.Session()
		i.commitMu.Unlock()
		t := fs.term.Load() // the term of that session, or that session has expired
		unchanged, err := i.reclaim(ctx, in)
		if errors.Is(err, ashlar.NoSession) {
			if err = fs.work.Pause(ctx, &pause); err == nil {
				continue
			}
		}
		if !unchanged {
			fs.grants.abandon(in, i.id)
		}
		if i.endSuspension(t, unchanged, err) {
			return
		}
	}
}

// reclaim gets the lease and the locks back in the session in, if no other client has changed or
// locked the file. The locks are checked under the lease, and before any use of it.
func (i *inode) reclaim(ctx context.Context, in ashlar.SessionID) (bool, error) {
	i.mu.Lock()
	mode := i.recovery.lease
	i.mu.Unlock()
	return i.fs.Reclaim(ctx, in, i.id, mode, func(e *wire.Entry) (bool, error) {
		if !i.isUnchanged(e) {
			return false, nil
		}
		return i.fs.grants.reclaim(ctx, in, i.id)
	})
}

// isUnchanged takes in the file as the leader has it, and reports whether the buffered writes may
// be applied to it.
func (i *inode) isUnchanged(e *wire.Entry) bool {
	i.merge(e, false)
	i.mu.Lock()
	defer i.mu.Unlock()
	r := &i.recovery
	return !r.moved && spool.ContentOf(&e.Attr).Unchanged(r.base, r.sent)
}

// endSuspension continues or discards the writes. It returns false if the lease was reclaimed in a
// term that is over too.
func (i *inode) endSuspension(t *term, unchanged bool, err error) bool {
	fs := i.fs
	fs.expiring.Lock()
	defer fs.expiring.Unlock()
	if unchanged && fs.term.Load() != t {
		return false
	}
	if !unchanged {
		defer fs.Forfeit(i.id)
	}
	if fs.grants.endReclaim(i.id, unchanged) {
		fs.o.Logger.Error("locks lost: the session expired, and another client may have locked or changed the file", "inode", i.id, "err", err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	close(i.recovery.suspended)
	i.recovery.suspended = nil
	switch {
	case unchanged:
		i.start()
		i.age()
		return true
	case !i.buffered():
	case err != nil:
		fs.o.Logger.Error("write lost: the session expired, and the file cannot be reopened", "inode", i.id, "err", err)
	default:
		fs.o.Logger.Error("write lost: the session expired, and another client has changed or locked the file", "inode", i.id)
	}
	i.discard()
	return true
}

// discard drops the writes that are not committed, and refuses those in progress. mu must be held.
func (i *inode) discard() {
	i.recovery.firstTerm = i.fs.term.Load().number
	i.recovery.discards++
	if !i.buffered() {
		return
	}
	i.patches.set(nil)
	i.dirty.cutting = false
	i.queueAll(false)
	i.writebacks.expire()
	i.start()
	i.failHandles(metacache.ErrSessionExpired)
	i.unsaved.forget()
}

// failHandles is fail for an error that the open write handles report until they are closed. mu must be held.
func (i *inode) failHandles(err error) {
	i.fail(err)
	i.fatal.Store(i.failed.n)
}

// discards returns how often a lease on the file was lost and not reclaimed.
func (i *inode) discards() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.recovery.discards
}

// usable refuses a handle that has lost locks or writes with a session.
func (h *Handle) usable() error {
	if h.flags&(Write|Resent) == Write && h.i.fatal.Load() > h.opened {
		return metacache.ErrSessionExpired
	}
	return h.intact()
}

// retrying repeats a change that an expired session interrupted, if no other client has changed the
// file since the change began.
func (h *Handle) retrying(ctx context.Context, change func() error) error {
	i := h.i
	for {
		t := i.fs.term.Load()
		err := change()
		if !errors.Is(err, metacache.ErrSessionExpired) || i.fs.term.Load() == t {
			return err
		}
		i.fs.expiring.Lock() // SessionExpired may not have reached this file yet
		ch := i.suspension()
		i.fs.expiring.Unlock()
		if ch != nil && i.resumed(ctx) != nil {
			return err
		}
		i.mu.Lock()
		again := i.continues(t)
		i.mu.Unlock()
		if !again {
			return err
		}
	}
}
