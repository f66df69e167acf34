package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// command is a request of the masters that changes all replicas of a group. The primary receives it,
// and forwards it to the other members.
type command struct {
	request wire.Message
	member  ashlar.DiskID // the receiver of a forwarded command, or 0 for the primary
	group   ashlar.PGID
	epoch   ashlar.Epoch
	term    uint64
}

// runCommand calls member or primary with the replica that a command addresses. The primary's context
// ends with the incarnation.
func (s *Server) runCommand(ctx context.Context, c command, member func(*replica) error, primary func(context.Context, *replica) (wire.Message, error)) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if c.member != 0 {
		t, err := l.member(c.member, c.group)
		if err != nil {
			return nil, err
		}
		return nil, t.execute(c.epoch, func() error { return member(t) })
	}
	ctx, cancel := l.within(ctx)
	defer cancel()
	t, err := l.admitCommand(ctx, c)
	if err != nil {
		return nil, err
	}
	return primary(ctx, t)
}

// admitCommand returns the primary for a command. It waits briefly, because the masters may be ahead of the watch.
func (l *incarnation) admitCommand(ctx context.Context, c command) (*replica, error) {
	if !l.s.observeTerm(c.term) {
		return nil, staleTermError(c.term)
	}
	if !l.lease.valid() {
		return nil, ashlar.NoLease
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	return l.await(ctx, c.group, c.epoch, c.request)
}

// observeTerm records a leader's term, and reports whether it is the latest known one.
func (s *Server) observeTerm(term uint64) bool {
	for {
		known := s.term.Load()
		if term < known {
			return false
		}
		if term == known || s.term.CompareAndSwap(known, term) {
			return true
		}
	}
}

// staleTermError refuses the request of a former leader. Its successor may have repeated or reversed
// that request.
func staleTermError(term uint64) error {
	return ashlar.E("request", ashlar.Stale, fmt.Sprintf("term %d", term), errors.New("the request comes from a master that is no longer the leader"))
}

// onAll locks spans, and then makes a change on all replicas unless done returns true. The change must
// be idempotent. If a member fails, it is reported, and the masters repeat the command in the next epoch.
func (t *replica) onAll(ctx context.Context, e ashlar.Epoch, spans []*replication.Span, done func() bool, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	if err := t.announce(ctx, e); err != nil {
		return err
	}
	if err := t.lockAll(ctx, e, spans); err != nil {
		return err
	}
	defer t.unlockAll(spans)
	if done != nil && done() {
		return t.checkPrimary(e)
	}
	return t.onMembers(e, local, remote)
}

// onMembers is the part of onAll that runs while the spans are held.
func (t *replica) onMembers(e ashlar.Epoch, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	members := t.followers()
	if cut, ok := remote(0).(*wire.Cut); !ok || !cut.Truncate {
		return t.onEach(e, members, local, remote)
	}
	// A syncing member may lack the block in which a truncation ends. Its resync corrects the result
	// only if the source has truncated too, and any in-sync replica can become the source (I-10).
	var inSync, syncing []ashlar.DiskID
	for _, d := range members {
		if t.memberOn(d).State == ashlar.InSync {
			inSync = append(inSync, d)
		} else {
			syncing = append(syncing, d)
		}
	}
	if err := t.onEach(e, inSync, local, remote); err != nil || len(syncing) == 0 {
		return err
	}
	return t.onEach(e, syncing, func() error { return nil }, remote)
}

// onEach makes a change here and on some members, in parallel.
func (t *replica) onEach(e ashlar.Epoch, members []ashlar.DiskID, local func() error, remote func(ashlar.DiskID) wire.Message) error {
	errs := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, d := range members {
		wg.Go(func() {
			p := t.peer(d, e)
			err := p.change(remote(d))
			if ashlar.KindOf(err) == ashlar.IO {
				p.fail(err)
			}
			if err != nil && p.detached() {
				err = nil // the member's resync restarts, and includes the change
			}
			errs[i] = err
		})
	}
	errs[len(members)] = t.execute(e, local)
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		if _, truncates := remote(0).(*wire.Cut); truncates { // a merge may wait for damage, but a client must not
			reportUnreadable(t, e, members, errs)
		}
		kind := ashlar.Busy // every member has made a step
		if slices.ContainsFunc(errs, func(err error) bool { return err != nil && ashlar.KindOf(err) != ashlar.Busy }) {
			kind = ashlar.NotReady
		}
		return ashlar.E("change object", kind, t.subject(), err)
	}
	return t.checkPrimary(e)
}

// reportUnreadable reports the replicas on which damage has failed a change that an in-sync replica has made, as
// after a write. Their disks may fail all reads (I-17). errs has the results of the members, and then the local one.
func reportUnreadable(t *replica, e ashlar.Epoch, members []ashlar.DiskID, errs []error) {
	local := errs[len(members)]
	for i, d := range members {
		switch {
		case local == nil && ashlar.KindOf(errs[i]) == ashlar.Corrupt:
			t.peer(d, e).fail(errs[i])
		case errs[i] == nil && ashlar.KindOf(local) == ashlar.Corrupt && slices.Contains(t.peers(e), d):
			t.step(nil, func(g *replication.Group) {
				if g.Epoch() == e {
					g.Broken(local)
				}
			})
		}
	}
}

// noteOrder is called before a truncation or a step of a merge in epoch e.
func (t *replica) noteOrder(e ashlar.Epoch) {
	if len(t.others(e, ashlar.Offline)) > 0 {
		t.orderMissed.Store(true)
	}
}
