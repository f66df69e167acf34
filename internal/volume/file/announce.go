package file

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Data reaches the object before the commit that reports it, and a client may die between the two.
// So the first change of the object under an exclusive lease is announced: a commit without a size
// raises the file's version and ctime beforehand. An unchanged version therefore proves that no
// other client has changed the data. The recovery from an expired session relies on this (I-7).

// changeObject is withObject for a change of the data. The caller tracks the attempts of f in a lateWrite.
func (i *inode) changeObject(ctx context.Context, off, n uint64, f func(*Ref) error) error {
	return i.withObject(ctx, off, n, true, func(ref *Ref) error {
		if err := i.announce(ctx, ref, off); err != nil {
			return err
		}
		return f(ref)
	})
}

// lateWrite tracks all attempts at one change of the data, including retries and fallbacks.
type lateWrite struct {
	data      metacache.Span // the range in which the change writes anything but zeros
	abandoned bool
}

// outcomeTries bounds the attempts at a change whose outcome is unknown.
const outcomeTries = 3

// try makes a change, and repeats it if the chunkservers cannot tell its outcome, as after a power loss.
// The change must be the newest of its range. ctx must end with the session that holds the lease.
func (w *lateWrite) try(ctx context.Context, change func() error) error {
	for attempt := 1; ; attempt++ {
		err := change()
		w.abandoned = w.abandoned || errors.Is(err, object.ErrAbandoned)
		if !errors.Is(err, ashlar.OutcomeUnknown) || ctx.Err() != nil || attempt == outcomeTries {
			return err
		}
	}
}

// guard takes the final result of the change. After a failure, it keeps the exclusive lease while an abandoned
// attempt may still be applied. After a success, the chunkservers reject that attempt (I-7). i.mu must not be held.
func (w *lateWrite) guard(i *inode, err error) {
	if w.abandoned && err != nil {
		i.fs.KeepExclusive(i.id, w.data, object.LateWriteMax)
	}
}

// announced tells whether a change at an offset needs no announcement.
func (i *inode) announced(off uint64) bool { return i.timeAllowsChange(off) && i.fs.Announced(i.id) }

// announce raises the file's version before a change at an offset, unless this client has done so
// under its present lease. ctx must end with the session that holds the lease.
func (i *inode) announce(ctx context.Context, ref *Ref, off uint64) error {
	for pause := background.NewBackoff(); !i.announced(off); {
		if err := i.announceOnce(ctx, ref, off); !errors.Is(err, ashlar.NoSession) {
			return err
		}
		if err := i.fs.work.Pause(ctx, &pause); err != nil {
			return err
		}
	}
	return nil
}

func (i *inode) announceOnce(ctx context.Context, ref *Ref, off uint64) error {
	fs := i.fs
	i.commitMu.Lock()
	defer i.commitMu.Unlock()
	if i.announced(off) {
		return nil
	}
	in := fs.o.Meta.Session()
	if err := ctx.Err(); err != nil { // the session may be the next one already
		return err
	}
	i.mu.Lock()
	m := &wire.Commit{Inode: i.id, Layer: ref.Layer, Gen: ref.Gen, Mtime: i.unsaved.mtime}
	if !i.unsaved.changed || m.Mtime <= i.known.attr.Ctime {
		m.Mtime = i.stamp()
	}
	accepted := i.announceProvisionally(m)
	i.sending(m)
	i.mu.Unlock()
	var e wire.Entry
	if err := fs.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, &e); err != nil {
		return err
	}
	i.merge(&e, true)
	i.mu.Lock()
	defer i.mu.Unlock()
	accepted()
	return nil
}
