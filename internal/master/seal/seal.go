// Package seal makes the data of a new volume snapshot durable, so that no power loss can change the snapshot.
// See docs/internals/protocol/seal.md.
package seal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// progressTimeout is how long a seal may go without progress, in addition to the time that the
	// masters take to notice a failed node.
	progressTimeout = 20 * time.Second
	// syncTimeout is how long a chunkserver may take to sync its disks.
	syncTimeout = 2 * time.Minute
)

// Seal is the seal of one snapshot.
type Seal struct {
	l     leader.Leader
	pools []uint32
	began *placement.View // from before the commit of the snapshot
}

// waitingGroup says that a seal still waits for a group, and why.
type waitingGroup struct {
	group ashlar.PGID
	cause error
}

// Begin is called just before a snapshot is committed, with the pools of its volume. It does not wait for the network.
func Begin(l leader.Leader, pools ...uint32) (*Seal, error) {
	v, err := l.Placement()
	if err != nil {
		return nil, err
	}
	for _, g := range v.Groups {
		if _, ok := v.Primary(g); !ok && slices.Contains(pools, g.Pool) {
			return nil, waitingGroup{g.ID, errNoPrimary}.failure()
		}
	}
	return &Seal{l: l, pools: pools, began: v}, nil
}

var (
	errNoPrimary  = errors.New("it has no in-sync replica in service")
	errNotServing = errors.New("its primary replica is not ready")
	errRegrouped  = errors.New("its replicas keep changing")
)

// failure is the error of a seal that gives up. Its kind is not one that callers retry.
func (n waitingGroup) failure() error {
	return ashlar.E("create snapshot", ashlar.IO, "", fmt.Errorf(
		"cannot make the recent writes of placement group %d durable: %s; run `ashlar status`, follow its advice, and then try again", n.group, n.cause.Error()))
}

// errWritesLost is the error of a seal after which the snapshot must be taken again.
func errWritesLost(g ashlar.PGID) error {
	return ashlar.E("create snapshot", ashlar.NotReady, "", fmt.Errorf("placement group %d may have lost unsynced writes while the snapshot was taken", g))
}

// Finish returns nil when every write that was acknowledged in the pools before the commit is on
// stable storage on every in-sync replica. It fails with NotReady if such a write may be lost.
func (s *Seal) Finish(ctx context.Context, volume ashlar.VolumeID, epoch uint64) error {
	l, term := s.l, s.l.Term()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term.Context, cancel)()
	v, err := l.Placement()
	if err != nil {
		return err
	}
	var ids []ashlar.PGID
	for _, g := range slices.Concat(s.began.Groups, v.Groups) {
		if slices.Contains(s.pools, g.Pool) {
			ids = append(ids, g.ID)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for progress := term.Clock.Now(); ; {
		moved := l.PlacementChanged()
		left, err := s.attempt(ctx, ids)
		switch now := term.Clock.Now(); {
		case term.Context.Err() != nil:
			return leader.ErrTermEnded
		case err != nil || len(left) == 0:
			return err
		case len(left) < len(ids):
			progress = now
		case now.Sub(progress) > term.Dead+progressTimeout:
			return left[0].failure()
		}
		term.Log.Debug("a snapshot waits for placement groups", "volume", volume, "epoch", epoch, "groups", len(left), "pg", uint32(left[0].group), "err", left[0].cause)
		ids = ids[:0]
		for _, n := range left {
			ids = append(ids, n.group)
		}
		if err := l.Wait(ctx, moved, leader.RetryPause); err != nil {
			return err
		}
	}
}

// attempt tries to seal some groups, and returns those that are left.
func (s *Seal) attempt(ctx context.Context, ids []ashlar.PGID) ([]waitingGroup, error) {
	v, err := s.l.Placement()
	if err != nil {
		return nil, err
	}
	a := &attempt{Seal: s, view: v, waiting: map[ashlar.PGID]error{}}
	for _, id := range ids {
		g := v.Group(id)
		if g == nil {
			return nil, errWritesLost(id)
		}
		a.groups = append(a.groups, g)
	}
	if err := a.checkPrimaries(ctx); err != nil {
		return nil, err
	}
	if err := a.syncReplicas(ctx); err != nil {
		return nil, err
	}
	// A replica that lost power before its sync has registered again, which raised the epoch.
	if v, err = s.l.Placement(); err != nil {
		return nil, err
	}
	var left []waitingGroup
	for _, g := range a.groups {
		if cause := a.waiting[g.ID]; cause != nil {
			left = append(left, waitingGroup{g.ID, cause})
		} else if now := v.Group(g.ID); now == nil || now.Epoch != g.Epoch {
			left = append(left, waitingGroup{g.ID, errRegrouped})
		}
	}
	return left, nil
}

// attempt is one attempt to seal groups in the epochs of one view.
type attempt struct {
	*Seal
	view    *placement.View
	groups  []*placement.Group
	waiting map[ashlar.PGID]error // the groups that this attempt cannot seal
}

// nodeCall is the request of one step to one node.
type nodeCall struct {
	replicas       []wire.GroupOnDisk // that the request is about
	request, reply wire.Message
}

// checkPrimaries confirms that the groups serve, and have lost nothing since the seal began.
func (a *attempt) checkPrimaries(ctx context.Context) error {
	calls := map[ashlar.NodeID]*nodeCall{}
	for _, g := range a.groups {
		n, ok := a.view.Primary(g)
		if !ok {
			a.waiting[g.ID] = errNoPrimary
			continue
		}
		a.waiting[g.ID] = errNotServing
		c := calls[n.ID]
		if c == nil {
			c = &nodeCall{request: &wire.SealGroups{Term: a.l.Term().Number}, reply: &wire.SealGroupsReply{}}
			calls[n.ID] = c
		}
		q := c.request.(*wire.SealGroups)
		q.Groups = append(q.Groups, wire.GroupEpoch{Group: g.ID, Epoch: g.Epoch})
		c.replicas = append(c.replicas, wire.GroupOnDisk{Group: g.ID, Disk: g.Members[g.Primary()].Disk})
	}
	if err := a.callAll(ctx, calls); err != nil {
		return err
	}
	for _, c := range calls {
		for _, loss := range c.reply.(*wire.SealGroupsReply).LastLoss {
			since := ashlar.Epoch(1) // the first epoch of a new group
			if g := a.began.Group(loss.Group); g != nil {
				since = g.Epoch
			}
			if loss.Epoch > since {
				return errWritesLost(loss.Group)
			}
			delete(a.waiting, loss.Group)
		}
	}
	return nil
}

// syncReplicas syncs the groups that serve. It includes replicas that are being resynchronized:
// one may have ended its copy, and join the in-sync set without another sync. An offline replica
// syncs before it joins or takes over.
func (a *attempt) syncReplicas(ctx context.Context) error {
	calls := map[ashlar.NodeID]*nodeCall{}
	for _, g := range a.groups {
		for _, m := range g.Members {
			if a.waiting[g.ID] != nil || m.State == ashlar.Offline || !a.view.Serves(m.Disk) {
				continue
			}
			if calls[m.Node] == nil {
				calls[m.Node] = &nodeCall{reply: &wire.Empty{}}
			}
			calls[m.Node].replicas = append(calls[m.Node].replicas, wire.GroupOnDisk{Group: g.ID, Disk: m.Disk})
		}
	}
	for _, c := range calls {
		c.request = &wire.SyncReplicas{Replicas: c.replicas}
	}
	return a.callAll(ctx, calls)
}

// callAll makes the calls in parallel. It removes those that fail, and notes that their groups wait.
func (a *attempt) callAll(ctx context.Context, calls map[ashlar.NodeID]*nodeCall) error {
	nodes := slices.Sorted(maps.Keys(calls))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, id := range nodes {
		wg.Go(func() { errs[i] = a.call(ctx, a.view.Nodes[id], calls[id]) })
	}
	wg.Wait()
	for i, id := range nodes {
		if errs[i] == nil {
			continue
		}
		cause := fmt.Errorf("node %s: %w", a.view.Nodes[id].Name, errs[i])
		for _, r := range calls[id].replicas {
			a.waiting[r.Group] = cause
		}
		delete(calls, id)
	}
	return ctx.Err()
}

// call waits for a node's reply until the node restarts, or one of the disks leaves service.
func (a *attempt) call(ctx context.Context, n *placement.Node, c *nodeCall) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		for {
			moved := a.l.PlacementChanged()
			v, err := a.l.Placement()
			if err != nil || v.Nodes[n.ID] == nil || v.Nodes[n.ID].Incarnation != n.Incarnation ||
				slices.ContainsFunc(c.replicas, func(r wire.GroupOnDisk) bool { return !v.Serves(r.Disk) }) {
				return
			}
			select {
			case <-moved:
			case <-ctx.Done():
				return
			}
		}
	})
	return a.l.Call(ctx, n.Addr, c.request, c.reply)
}
