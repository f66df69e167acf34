package chunkserver

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A member learns from the next write that earlier writes are committed. When no write
// follows, the primary sends a commit notice. Until then the member counts the last writes as
// in flight, and a failure leaves it or the primary unfit for promotion.

// commitPoint is a commit number in an epoch.
type commitPoint struct {
	epoch ashlar.Epoch
	num   uint64
}

// commitNotices is a primary's state of commit notices. replica.mu guards it.
type commitNotices struct {
	seen    commitPoint // at the last tick
	told    commitPoint // to all members
	sending bool
}

// owed returns the commit point and whether members lack it. t.mu must be held.
func (t *replica) owed() (commitPoint, bool) {
	now := commitPoint{t.sm.Epoch(), t.sm.Committed()}
	return now, t.sm.Phase() == replication.Serving && now.num > 0 && now != t.notices.told
}

// commitIdle sends a commit notice if nothing was written since the last call.
func (t *replica) commitIdle() {
	t.mu.Lock()
	at, due := t.owed()
	due = due && t.sm.Idle() && at == t.notices.seen && !t.notices.sending
	t.notices.seen = at
	var members []ashlar.DiskID
	if due {
		t.notices.sending, members = true, t.sm.Members()
	}
	t.mu.Unlock()
	if due {
		t.l.spawn(func() { t.sendCommit(at, members) })
	}
}

func (t *replica) sendCommit(at commitPoint, members []ashlar.DiskID) {
	var failed atomic.Bool
	var wg sync.WaitGroup
	for _, d := range members {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.job(d, at.epoch), memberTimeout)
			defer cancel()
			m := &wire.ReplicaCommit{Disk: d, Group: t.group, Epoch: at.epoch, Committed: at.num}
			if t.l.s.cfg.RPC.Call(ctx, t.addr(d), m, nil) != nil {
				failed.Store(true)
			}
		})
	}
	wg.Wait()
	if failed.Load() {
		t.l.s.sleep(t.l.ctx, retryMax) // before a later tick tries again
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.notices.sending = false; !failed.Load() {
		t.notices.told = at
	}
}

// awaitsCommit tells whether a commit notice is still to be sent or received.
func (t *replica) awaitsCommit() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, owed := t.owed()
	return owed || t.sm.Phase() == replication.Following && !t.sm.AllCommitted()
}

// awaitCommits lets the last commit notices pass before a clean stop, so that the replicas
// of an idle group stay up to date. It gives up on a busy group.
func (s *Server) awaitCommits(ctx context.Context) {
	l := s.incarnation.Load()
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 4*commitIdle)
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(l.all(), (*replica).awaitsCommit) {
		s.sleep(ctx, retryMin)
	}
}
