package file

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A file that has locks when its session has expired is suspended (resume.go). The next session asks for
// the locks with wire.ReclaimLocks, which the masters grant only if they have granted no lock of the
// file since. Otherwise, or if the file has changed, the locks and the buffered writes are lost.

// errAskAgain says that a lock request met an expired session and has no effect in the next one.
var errAskAgain = errors.New("the session expired during the lock request")

// claim is the recovery of one file's locks. fileLocks.held does not change while it exists.
// grants.mu guards it.
type claim struct {
	decided chan struct{} // closed when the locks are back or lost
	granted bool          // the masters have granted them again, in the session fileLocks.in
	doubt   bool          // a request failed, and may have been granted
}

// suspend is called when the session has expired. It ends all delegations and all waits, and returns
// the files whose locks have to be reclaimed. endReclaim must follow for each of them.
func (g *grants) suspend() map[ashlar.Inode]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expiries++
	claimed := map[ashlar.Inode]bool{}
	for ino, f := range g.files {
		f.undelegate()
		if f.moving != nil {
			f.endMove()
		}
		if f.claim == nil && (len(f.held) > 0 || len(f.late) > 0 || f.gaveUp) {
			f.claim = &claim{decided: make(chan struct{})}
		}
		if f.claim != nil {
			claimed[ino] = true
		}
	}
	if g.session != nil {
		g.endSession()
		g.session = nil
	}
	return claimed
}

// reclaim gets a file's locks back in the session in, and reports whether it has. A file without a
// claim needs nothing.
func (g *grants) reclaim(ctx context.Context, in ashlar.SessionID, ino ashlar.Inode) (bool, error) {
	g.mu.Lock()
	f := g.files[ino]
	if f == nil || f.claim == nil {
		g.mu.Unlock()
		return true, nil
	}
	c, m := f.claim, &wire.ReclaimLocks{Inode: ino, From: f.in, Held: f.list()}
	// If the lease went away after the locks were granted, another client may have locked a range
	// that was given up, and read it without the pages that were stored under that lock.
	refused := f.ranges > wire.DelegatedMax || c.granted && f.gaveUp
	done := c.granted && f.in == in
	g.mu.Unlock()
	if refused || done {
		return !refused, nil
	}
	var r wire.LockReply
	for pause := background.NewBackoff(); ; {
		err := g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, &r)
		if err == nil {
			break
		}
		if !errors.Is(err, ashlar.Busy) {
			g.mu.Lock()
			defer g.mu.Unlock()
			c.doubt = true
			return false, err
		}
		if err := g.fs.work.Pause(ctx, &pause); err != nil {
			return false, err
		}
	}
	if r.Granted {
		g.mu.Lock()
		defer g.mu.Unlock()
		c.granted, f.in = true, in
	}
	return r.Granted, nil
}

// abandon releases the locks that a recovery was granted, or may have been, before it failed.
func (g *grants) abandon(in ashlar.SessionID, ino ashlar.Inode) {
	g.mu.Lock()
	var held []wire.OwnerLocks
	if f := g.files[ino]; f != nil && f.claim != nil && (f.claim.granted || f.claim.doubt) {
		held = f.list()
	}
	g.mu.Unlock()
	if len(held) == 0 {
		return
	}
	g.owe(ino, func(ctx context.Context) {
		for _, o := range held {
			m := &wire.SetLock{Lock: wire.Lock{Inode: ino, Class: o.Class, Owner: o.Owner, End: wire.LockEnd}}
			if g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, new(wire.LockReply)) != nil {
				return // they go with the session
			}
		}
	})
}

// endReclaim ends the recovery of a file's locks. Unless they are kept, the handles through which they
// were held fail from now on, and it reports whether there were any.
func (g *grants) endReclaim(ino ashlar.Inode, kept bool) (lost bool) {
	i := g.fs.files.state(ino)
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.files[ino]
	if f == nil || f.claim == nil {
		return false
	}
	if !kept {
		owners := slices.AppendSeq(slices.Collect(maps.Keys(f.held)), maps.Keys(f.late))
		if lost = len(owners) > 0; i != nil {
			i.loseLocksOf(owners...)
		}
		f.held, f.ranges, f.gaveUp = map[locker]wire.LockRanges{}, 0, false
	}
	close(f.claim.decided)
	f.claim, f.late = nil, nil
	return lost
}
