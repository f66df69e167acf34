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
	t       *replica
	seen    commitPoint // at the last tick
	sent    commitPoint // to all members
	sending bool
}

// owed returns the commit point and whether members lack it. t.mu must be held.
func (n *commitNotices) owed() (commitPoint, bool) {
	t := n.t
	now := commitPoint{t.sm.Epoch(), t.sm.Committed()}
	return now, t.sm.Phase() == replication.Serving && now.num > 0 && now != n.sent
}

// poll sends a commit notice if nothing was written since the last call.
func (n *commitNotices) poll() {
	t := n.t
	t.mu.Lock()
	at, due := n.owed()
	due = due && t.sm.Idle() && at == n.seen && !n.sending
	n.seen = at
	var members []ashlar.DiskID
	if due {
		n.sending, members = true, t.sm.Members()
	}
	t.mu.Unlock()
	if due {
		t.l.spawn(func() { n.send(at, members) })
	}
}

func (n *commitNotices) send(at commitPoint, members []ashlar.DiskID) {
	t := n.t
	var failed atomic.Bool
	var wg sync.WaitGroup
	for _, d := range members {
		wg.Go(func() {
			p := t.peer(d, at.epoch)
			ctx, cancel := context.WithTimeout(p.job(), memberTimeout)
			defer cancel()
			m := &wire.ReplicaCommit{Disk: d, Group: t.group, Epoch: at.epoch, Committed: at.num}
			if t.l.s.cfg.RPC.Call(ctx, p.addr(), m, nil) != nil {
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
	if n.sending = false; !failed.Load() {
		n.sent = at
	}
}

// awaitsCommit reports whether a commit notice is still to be sent or received.
func (t *replica) awaitsCommit() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, owed := t.notices.owed()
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
