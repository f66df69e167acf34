package file

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A close with write-behind reports success, so the data must fit whatever other clients write meanwhile.
// Every disk keeps spare space, and the leader reserves a part of it for each client (wire.GetSpaceReservation).
// A close that exceeds the reservation waits for its data.
//
// Quotas do not refuse a closed file (wire.CommitClosed). Instead, closes wait when a quota is nearly
// reached. Only concurrent closes of several clients can exceed a quota.

const (
	// reservationAhead is how long before its end a reservation in use is renewed.
	reservationAhead = 500 * time.Millisecond
	// reservationNone is the pause before the next request after the leader has reserved nothing.
	reservationNone = time.Second
	// fileOverhead is the disk space of a file in addition to its data, in bytes.
	fileOverhead = wire.SmallFileSpace - ashlar.BlockSize
)

// reservation is the space for files that are closed but not yet written. writeBehind.mu guards it.
type reservation struct {
	bytes uint64
	until time.Time
	taken uint64        // the sum of what files have taken of it
	asked chan struct{} // closed when there is an answer; nil while nobody asks
}

// prepareWriteBehind reports whether the close of a handle may return before its data is written.
// It reserves space, and copies the data into the spool.
func (i *inode) prepareWriteBehind(ctx context.Context, flags Flags) bool {
	if !i.mayWait(flags) {
		return false
	}
	ok, old := i.reserveSpace()
	if !ok && old {
		select {
		case <-i.fs.writeBehind.ask():
			ok, _ = i.reserveSpace()
		case <-ctx.Done():
		}
	}
	return ok && i.spoolAtClose()
}

// reserveSpace reports whether the reservation covers a file that is about to be closed.
// old means that the reservation has ended and must be renewed.
func (i *inode) reserveSpace() (ok, old bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	need := uint64(0)
	if i.unsaved.changed && i.unsaved.end > 0 {
		need = (i.unsaved.end+ashlar.BlockSize-1)/ashlar.BlockSize*ashlar.BlockSize + fileOverhead
	}
	if need <= i.unsaved.reserved {
		return true, false
	}
	b := &i.fs.writeBehind
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &b.reservation
	left := time.Until(a.until)
	if left <= 0 || a.taken+need-i.unsaved.reserved > a.bytes {
		return false, left <= 0
	}
	a.taken += need - i.unsaved.reserved
	i.unsaved.reserved = need
	if left < reservationAhead {
		i.fs.writeBehind.askLocked()
	}
	return true, false
}

// releaseSpace returns a file's part of the reservation. mu must be held.
func (i *inode) releaseSpace() {
	b := &i.fs.writeBehind
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reservation.taken -= i.unsaved.reserved
	i.unsaved.reserved = 0
}

// ask asks the leader, and returns a channel that is closed when there is an answer.
func (b *writeBehind) ask() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.askLocked()
}

// askLocked is ask with writeBehind.mu held.
func (b *writeBehind) askLocked() <-chan struct{} {
	a := &b.reservation
	if a.asked != nil {
		return a.asked
	}
	asked, at := make(chan struct{}), time.Now()
	a.asked = asked
	b.fs.work.Go(func() {
		defer close(asked)
		ctx, cancel := b.fs.work.Context()
		defer cancel()
		var r wire.SpaceReservation
		err := b.fs.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetSpaceReservation{Inode: b.fs.Root()}, &r)
		b.mu.Lock()
		defer b.mu.Unlock()
		a.asked = nil
		if err != nil || r.Bytes == 0 {
			a.bytes, a.until = 0, time.Now().Add(reservationNone)
			return
		}
		a.bytes, a.until = r.Bytes, at.Add(time.Duration(r.Ms)*time.Millisecond)
	})
	return asked
}

// refused handles the error of a write at off, and reports whether to repeat the write in the reserved space.
// The reservation covers only the data that the file had when it was closed. mu must be held.
func (i *inode) refused(err error, off uint64) (again bool) {
	if !errors.Is(err, ashlar.NoSpace) {
		return false
	}
	i.fs.writeBehind.pause()
	return off < i.unsaved.reserved
}

// pause has closes wait for their data for some time.
func (b *writeBehind) pause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failed = time.Now()
}
