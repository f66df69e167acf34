package file

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Whoever closes a file that is written behind is told that it is done. So there must be
// room for it whatever others write until then. Every disk keeps some; the leader tells
// each client how much of that it may count on (wire.GetAllowance), and a close beyond it
// waits for its data. Quotas do not refuse what was closed (wire.CommitClosed): closes wait
// once one is nearly reached, so that none is exceeded but by what several clients close at
// one time.

const (
	// allowanceAhead is how long before it is over an allowance is renewed that is used.
	allowanceAhead = 500 * time.Millisecond
	// allowanceNone is how long a leader is not asked again that gives none.
	allowanceNone = time.Second
	// fileRoom is what a file takes on a disk beside its data, in bytes.
	fileRoom = wire.SmallFileSpace - ashlar.BlockSize
)

// allowance is how much may be closed and not written. behind.mu guards it.
type allowance struct {
	bytes uint64
	until time.Time
	taken uint64        // the sum of what files have taken of it
	asked chan struct{} // closed when there is an answer; nil while nobody asks
}

// later tells whether closing a handle may leave its data to be written behind. It sets
// room aside for that, and copies the data into the spool.
func (i *inode) later(ctx context.Context, flags Flags) bool {
	if !i.mayWait(flags) {
		return false
	}
	ok, old := i.setAside()
	if !ok && old {
		select {
		case <-i.fs.behind.ask():
			ok, _ = i.setAside()
		case <-ctx.Done():
		}
	}
	return ok && i.spoolAtClose()
}

// setAside sets room aside for a file that is about to be closed, and tells whether there
// is any. old says that it has to be asked for.
func (i *inode) setAside() (ok, old bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	need := uint64(0)
	if i.unsaved.changed && i.unsaved.end > 0 {
		need = (i.unsaved.end+ashlar.BlockSize-1)/ashlar.BlockSize*ashlar.BlockSize + fileRoom
	}
	if need <= i.unsaved.aside {
		return true, false
	}
	b := &i.fs.behind
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &b.allowance
	left := time.Until(a.until)
	if left <= 0 || a.taken+need-i.unsaved.aside > a.bytes {
		return false, left <= 0
	}
	a.taken += need - i.unsaved.aside
	i.unsaved.aside = need
	if left < allowanceAhead {
		i.fs.behind.askLocked()
	}
	return true, false
}

// free gives back what was set aside for a file. mu must be held.
func (i *inode) free() {
	b := &i.fs.behind
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allowance.taken -= i.unsaved.aside
	i.unsaved.aside = 0
}

// ask asks the leader, and returns a channel that is closed when there is an answer.
func (b *behind) ask() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.askLocked()
}

// askLocked is askAllowance with behind.mu held.
func (b *behind) askLocked() <-chan struct{} {
	a := &b.allowance
	if a.asked != nil {
		return a.asked
	}
	asked, at := make(chan struct{}), time.Now()
	a.asked = asked
	b.fs.work.Go(func() {
		defer close(asked)
		ctx, cancel := b.fs.work.Context()
		defer cancel()
		var r wire.AllowanceReply
		err := b.fs.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAllowance{Inode: b.fs.Root()}, &r)
		b.mu.Lock()
		defer b.mu.Unlock()
		a.asked = nil
		if err != nil || r.Bytes == 0 {
			a.bytes, a.until = 0, time.Now().Add(allowanceNone)
			return
		}
		a.bytes, a.until = r.Bytes, at.Add(time.Duration(r.Ms)*time.Millisecond)
	})
	return asked
}

// refused takes in that there was no room for something that was written at off, and tells
// whether it is to be written all the same: the file was closed then, and room set aside. For
// what somebody who has it open still wrote behind that there is none. mu must be held.
func (i *inode) refused(err error, off uint64) (again bool) {
	if !errors.Is(err, ashlar.NoSpace) {
		return false
	}
	i.fs.behind.pause()
	return off < i.unsaved.aside
}

// pause has closes wait for their data for some time.
func (b *behind) pause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failed = time.Now()
}
