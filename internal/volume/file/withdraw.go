package file

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withdrawInBackground repeats a withdrawal that has timed out, for as long as its session lasts.
// The application has seen the wait fail, so a grant in the meantime is undone.
func (g *grants) withdrawInBackground(in ashlar.SessionID, m *wire.WaitLock) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.of(m.Lock.Inode)
	f.asked++ // a delegation would add the unwanted lock to held
	g.fs.work.Go(func() {
		// The reply does not report a grant of which the owner has since unlocked a part.
		err := g.fs.o.Meta.DoIn(g.fs.work.Base, in, ashlar.Cred{Checked: true}, m, new(wire.LockReply))
		if err == nil {
			err = g.restore(in, f, m.Lock)
		}
		if err != nil && g.fs.work.Base.Err() == nil && g.fs.o.Meta.Session() == in {
			g.fs.o.Logger.Warn("cannot withdraw a lock request, so the file may stay locked; if it does, mount the volume again",
				"inode", m.Lock.Inode, "err", err)
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		f.asked--
	})
}

// restore resets the range of l at the masters to the locks that its owner knows of. It excludes
// the owner's other requests, because it must not undo their results.
func (g *grants) restore(in ashlar.SessionID, f *fileLocks, l wire.Lock) (failed error) {
	ctx, owner := g.fs.work.Base, locker{l.Class, l.Owner}
	g.mu.Lock()
	for r := f.requests[owner]; r != nil; r = f.requests[owner] {
		g.mu.Unlock()
		if err := g.fs.work.WaitAtMost(ctx, r.answered, -1); err != nil {
			return err
		}
		g.mu.Lock()
	}
	f.beginRequest(owner).restoring = true
	parts := splitRange(rangeOf(&l, 0), f.held[owner])
	g.mu.Unlock()
	for _, p := range parts {
		l.Type, l.Start, l.End, l.PID = p.Type, p.Start, p.End, p.PID
		var r wire.LockReply
		err := g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, &wire.SetLock{Lock: l}, &r)
		if err != nil && g.fs.o.Meta.Session() != in {
			break // the next session reclaims only held
		}
		failed = cmp.Or(failed, err)
		if i := g.fs.files.state(l.Inode); i != nil && !r.Granted && l.Type != wire.Unlocked {
			i.loseLocksOf(owner) // the wait has downgraded this lock, or released a flock
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	f.endRequest(owner)
	return failed
}

// splitRange divides a range into its held parts and the unlocked gaps between them.
func splitRange(whole wire.LockRange, held wire.LockRanges) (parts []wire.LockRange) {
	next := whole.Start
	for _, r := range held {
		if r.Start, r.End = max(r.Start, whole.Start), min(r.End, whole.End); r.Start > r.End {
			continue
		}
		if next < r.Start {
			parts = append(parts, wire.LockRange{Start: next, End: r.Start - 1})
		}
		if parts = append(parts, r); r.End == whole.End {
			return parts
		}
		next = r.End + 1
	}
	return append(parts, wire.LockRange{Start: next, End: whole.End})
}
