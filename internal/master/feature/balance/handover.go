package balance

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handovers tracks the groups whose primary is being asked to hand over its
// role.
type handovers struct {
	mu     sync.Mutex
	active map[ashlar.PGID]bool
	held   map[ashlar.PGID]bool // may not be asked yet

	unanswered sync.Map // by group, the last epoch in which a request to resume got no response
}

func (y *handovers) begin(g ashlar.PGID) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.active[g] || y.held[g] || len(y.active) >= leader.CallsMax {
		return false
	}
	y.active[g] = true
	return true
}

func (y *handovers) end(g ashlar.PGID) {
	y.mu.Lock()
	defer y.mu.Unlock()
	delete(y.active, g)
}

// hold blocks handovers in some groups until each is released.
func (y *handovers) hold(groups []*placement.Group) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.held = make(map[ashlar.PGID]bool, len(groups))
	for _, g := range groups {
		y.held[g.ID] = true
	}
}

func (y *handovers) release(g ashlar.PGID) {
	y.mu.Lock()
	defer y.mu.Unlock()
	delete(y.held, g)
}

// handOver moves the primary role to another replica. A live primary must first
// agree to stop serving (I-6). If the change is not committed, that primary is
// told to resume.
func (f *balancer) handOver(ctx context.Context, q placement.Yield) {
	v, err := f.l.Placement()
	if err != nil || v.Nodes[q.Node] == nil {
		return
	}
	if e, _ := f.handovers.unanswered.Load(q.Group); e == q.Epoch {
		// That request may still arrive and revoke a consent. The planner asks again in the next epoch.
		f.endEpoch(ctx, q)
		return
	}
	consent := leader.CallNode(ctx, f.l, v.Nodes[q.Node].Addr, &wire.Yield{Group: q.Group, Epoch: q.Epoch, Term: f.term.Number}, &wire.Empty{})
	f.term.LogFailure("cannot ask a primary to hand over its placement group", consent)
	if stays, err := f.rotate(ctx, q, consent == nil); err == nil && stays {
		f.resume(ctx, q.Group, q.Epoch)
		if mayStillArrive(consent) { // it would stop the primary again
			f.endEpoch(ctx, q)
		}
	}
}

// mayStillArrive reports whether a request that has failed with err can take effect later.
func mayStillArrive(err error) bool {
	k := ashlar.KindOf(err)
	return (k == ashlar.Timeout || k == ashlar.Unreachable || k == ashlar.Canceled) && !errors.Is(err, rpc.ErrNotSent)
}

// endEpoch starts a new epoch, in which the primary ignores the unanswered requests of a handover.
func (f *balancer) endEpoch(ctx context.Context, q placement.Yield) {
	for {
		err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
			return fmt.Sprintf("pg %d: new epoch after an unanswered request", q.Group), placement.EndEpoch(tx, env.Now, q.Group, q.Epoch)
		})
		if err == nil || !ashlar.KindOf(err).Retryable() || f.l.Wait(ctx, nil, leader.RetryPause) != nil {
			f.term.LogFailure("cannot start a new epoch for the handover of a placement group", err)
			return
		}
	}
}

// resume tells a primary to resume serving in an epoch. It retries until the
// primary responds or the epoch ends.
func (f *balancer) resume(ctx context.Context, id ashlar.PGID, e ashlar.Epoch) {
	for ctx.Err() == nil {
		v, err := f.l.Placement()
		if err == nil {
			g := v.Group(id)
			if g == nil || g.Epoch != e {
				return
			}
			n, up := v.Primary(g)
			if n == nil || !up {
				return // it comes back as another incarnation, which has not yielded
			}
			err = leader.CallNode(ctx, f.l, n.Addr, &wire.Yield{Group: id, Epoch: e, Resume: true, Term: f.term.Number}, &wire.Empty{})
			if mayStillArrive(err) {
				f.handovers.unanswered.Store(id, e)
			}
			if err == nil || !ashlar.KindOf(err).Retryable() {
				f.term.LogFailure("cannot ask a primary to resume serving its placement group", err)
				return
			}
		}
		if f.l.Wait(ctx, nil, leader.RetryPause) != nil {
			return
		}
	}
}

// resumeAll resumes the primaries that the previous leader may have stopped for
// a handover. The proposals of that leader are applied by now, or never will
// be.
//
// Each node gets its own goroutine, so an unresponsive node delays nothing
// else. A group has no new handover until its primary has responded, because a
// late resumption would revoke the new consent.
func (f *balancer) resumeAll(ctx context.Context, v *placement.View) {
	y := &f.handovers
	y.hold(v.Groups)
	var nodes []ashlar.NodeID // in the order of groups: a simulation repeats
	led := map[ashlar.NodeID][]*placement.Group{}
	for _, g := range v.Groups {
		n, up := v.Primary(g)
		if n == nil || !up {
			y.release(g.ID)
			continue
		}
		if led[n.ID] == nil {
			nodes = append(nodes, n.ID)
		}
		led[n.ID] = append(led[n.ID], g)
	}
	for _, n := range nodes {
		f.l.Go(func() {
			for _, g := range led[n] {
				f.resume(ctx, g.ID, g.Epoch)
				y.release(g.ID)
			}
		})
	}
}

// rotate commits a handover if the primary has consented. It reports whether
// the primary certainly keeps its role. A proposal with an unknown outcome may
// still commit, so rotate retries until the log has decided (I-6).
func (f *balancer) rotate(ctx context.Context, q placement.Yield, consented bool) (stays bool, err error) {
	for ctx.Err() == nil {
		err = f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
			if consented {
				if _, err := placement.Rotate(tx, env.Now, q.Group, q.Epoch, q.To); err != nil {
					return "", err
				}
			}
			epoch, err := placement.GroupEpoch(tx, q.Group)
			stays = epoch == q.Epoch
			return fmt.Sprintf("pg %d: another primary", q.Group), err
		})
		if err == nil || !ashlar.KindOf(err).Retryable() {
			return stays, err
		}
		if f.l.Wait(ctx, nil, leader.RetryPause) != nil {
			break
		}
	}
	return false, leader.ErrTermEnded
}
