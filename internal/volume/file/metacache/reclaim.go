package metacache

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A file with locks or buffered writes when its session has expired is suspended. Until Reclaim or
// Forfeit ends that, no answer gives a lease on it, uses of its data wait, and a recall is answered
// at once. So the recovery never waits for the kernel, which may hold pages for a waiting writer.

// suspend marks a file as suspended. mu must be held.
func (l *leases) suspend(ino ashlar.Inode) {
	x := l.m[ino]
	if x == nil {
		x = &Lease{ino: ino}
		l.m[ino] = x
	}
	if x.suspended == nil {
		x.suspended = make(chan struct{})
	}
}

// Reclaim gets a lease on a suspended file in the session in, if unchanged accepts the
// file as the leader has it. The leader recalls the leases of other clients before it answers, so
// no change of theirs can come between the check and the lease.
func (t *Tree) Reclaim(ctx context.Context, in ashlar.SessionID, ino ashlar.Inode, mode wire.LeaseMode, unchanged func(*wire.Entry) (bool, error)) (bool, error) {
	for pause := background.NewBackoff(); ; {
		asked := t.leases.ask()
		var e wire.Entry
		m := &wire.AcquireLease{Inode: ino, Mode: mode}
		if err := t.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, &e); err != nil {
			return false, err
		}
		if ok, err := unchanged(&e); !ok {
			return false, err
		}
		if e.Lease >= mode && t.leases.reclaimed(asked, ino, mode) {
			if t.o.Drop != nil {
				t.Dropping(ino, Span{}) // attributes may have changed
			}
			return true, nil
		}
		t.kickEvict()
		if err := t.work.Pause(ctx, &pause); err != nil {
			return false, err
		}
	}
}

// reclaimed takes in the lease on a suspended file, unless it was returned meanwhile.
func (l *leases) reclaimed(asked uint64, ino ashlar.Inode, mode wire.LeaseMode) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	if x.giving != nil || l.outdatedGrants.outdated(ino, asked) {
		return false
	}
	x.mode = mode
	x.forget(l.asks)
	x.endSuspension()
	return true
}

// Forfeit ends the suspension of a file without a lease. Pages that caches above write back are
// refused until they have dropped the file.
func (t *Tree) Forfeit(ino ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x, end := l.m[ino], make(chan struct{})
	x.endSuspension()
	l.expire(x, end)
	t.work.Go(func() { t.dropExpired(x, end) })
}

func (x *Lease) endSuspension() {
	if x.suspended != nil {
		close(x.suspended)
		x.suspended = nil
	}
}
