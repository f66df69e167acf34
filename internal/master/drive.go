package master

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Pace and limits of background work.
const (
	watchEvery = 100 * time.Millisecond // between looks at who is silent
	driveWait  = 200 * time.Millisecond // before an unanswered request is sent again
	driveCall  = 5 * time.Second        // that a chunkserver has to answer
	driveMax   = 8                      // requests of one sort under way
	reapMax    = 128                    // orphans or names removed in one batch
	recountMax = 128                    // names counted in one batch for quotas. Each can be a symbolic link of 4 KiB
	steadyGap  = time.Second            // without a look: everybody counts as renewed
	sweepEvery = 5 * time.Second
)

// lookout is the goroutine that looks who is silent. Nothing that takes long
// is done in it: after a pause of it everybody counts as renewed.
func (l *lead) lookout() {
	ticker := l.m.clk.NewTicker(watchEvery)
	defer ticker.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.proof:
			l.awaitOthers()
			l.keepSteady()
			l.loseSilent()
			l.loseServers()
			continue
		case <-ticker.C():
		}
		if !l.keepSteady() {
			continue
		}
		l.loseSilent()
		l.loseServers()
	}
}

// background is the goroutine that does what is due and can wait.
func (l *lead) background() {
	ticker := l.m.clk.NewTicker(watchEvery)
	defer ticker.Stop()
	yields := &yielding{active: map[ashlar.PGID]bool{}}
	var caring atomic.Bool
	var slow, swept clock.Time
	l.ensureCluster()
	resumed, kicked := false, false
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.kick:
			kicked = true
		case <-ticker.C():
		}
		l.ensureCluster()
		if !l.m.node.Load().LeaseValid() {
			continue
		}
		if !resumed {
			resumed = true
			l.resumeAll(yields)
		}
		l.finishFences()
		l.releaseEnded(l.ctx)
		now := l.m.clk.Now()
		if (kicked || now.Sub(slow) >= l.m.cfg.Tick) && now.Sub(slow) >= l.chorePause() {
			slow, kicked = now, false
			l.chore(yields)
			if caring.CompareAndSwap(false, true) { // it may wait for a member that is slow
				l.spawn(func() { defer caring.Store(false); l.careForMembers() })
			}
		}
		if now.Sub(swept) >= sweepEvery {
			swept = now
			l.storeTime()
			l.logged("cannot record the releases of the nodes", l.saveReleases())
			l.sweep()
			l.sweepExpiredLocks()
		}
	}
}

// ensureCluster writes the first records of a new cluster; nobody is served
// before they are there.
func (l *lead) ensureCluster() {
	if !l.m.initialised.Load() {
		l.logged("cannot initialize the metadata of the new cluster", l.initCluster())
	}
}

// chore does what is not urgent.
func (l *lead) chore(yields *yielding) {
	l.checkStoreSize()
	l.drivePromotions()
	l.compareLatency()
	l.placement(yields)
	l.rebuildTable()
	l.driveCuts()
	l.keepEvents()
	l.scheduleScrubs()
}

// driveReaping is the goroutine that removes what nobody can reach any more, and counts
// for quotas. There may be much of it, for which neither a fence nor a failed disk waits.
func (l *lead) driveReaping() {
	ticker := l.m.clk.NewTicker(l.m.cfg.Tick)
	defer ticker.Stop()
	var tenants unhosted
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.reaping:
		case <-ticker.C():
			l.untidy.Store(true)
		}
		if !l.m.initialised.Load() || !l.m.node.Load().LeaseValid() {
			continue
		}
		l.reapOrphans()
		if l.untidy.Swap(false) {
			l.reapTrees()
			l.recount()
			l.reapUploads()
			l.summarize()
			l.storeUptime()
			l.expireTenants(&tenants)
		}
	}
}

// keepSteady tells whether the leader's lease holds. After any gap in it, or
// in looking, every session counts as renewed: its owner may have tried.
func (l *lead) keepSteady() bool {
	now := l.m.clk.Now()
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	if !l.m.node.Load().LeaseValid() || now.Sub(l.ticked) > steadyGap {
		l.steady = now
	}
	l.ticked = now
	return l.steady != now
}

// yielding is which primaries are being asked to yield.
type yielding struct {
	mu     sync.Mutex
	active map[ashlar.PGID]bool
	held   map[ashlar.PGID]bool // may not be asked yet
}

func (y *yielding) begin(g ashlar.PGID) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.active[g] || y.held[g] || len(y.active) >= driveMax {
		return false
	}
	y.active[g] = true
	return true
}

func (y *yielding) end(g ashlar.PGID) {
	y.mu.Lock()
	defer y.mu.Unlock()
	delete(y.active, g)
}

// hold keeps groups from being asked until each is released.
func (y *yielding) hold(groups []*placement.Group) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.held = make(map[ashlar.PGID]bool, len(groups))
	for _, g := range groups {
		y.held[g.ID] = true
	}
}

func (y *yielding) release(g ashlar.PGID) {
	y.mu.Lock()
	defer y.mu.Unlock()
	delete(y.held, g)
}

// yield takes the primary's seat from a live primary, with its consent (I-6).
// If the change does not come to be, it is told to go on.
func (l *lead) yield(q placement.Yield) {
	v, err := l.current()
	if err != nil || v.Nodes[q.Node] == nil {
		return
	}
	ctx, cancel := context.WithTimeout(l.ctx, driveCall)
	consent := l.m.cfg.RPC.Call(ctx, v.Nodes[q.Node].Addr, &wire.Yield{Group: q.Group, Epoch: q.Epoch, Term: l.term}, &wire.Empty{})
	cancel()
	l.logged("cannot ask a primary to hand over its placement group", consent)
	if stays, err := l.rotate(q, consent == nil); err == nil && stays {
		l.resume(q.Group, q.Epoch)
	}
}

// resume lets a primary that yielded in an epoch go on in it, until it has
// heard or the epoch is another.
func (l *lead) resume(id ashlar.PGID, e ashlar.Epoch) {
	for l.ctx.Err() == nil {
		v, err := l.current()
		if err == nil {
			g := v.Group(id)
			if g == nil || g.Epoch != e {
				return
			}
			n, up := v.Primary(g)
			if n == nil || !up {
				return // it comes back as another incarnation, which has not yielded
			}
			ctx, cancel := context.WithTimeout(l.ctx, driveCall)
			err = l.m.cfg.RPC.Call(ctx, n.Addr, &wire.Yield{Group: id, Epoch: e, Resume: true, Term: l.term}, &wire.Empty{})
			cancel()
			if err == nil || !ashlar.KindOf(err).Retryable() {
				l.logged("cannot ask a primary to resume serving its placement group", err)
				return
			}
		}
		if l.await(l.ctx, nil, driveWait) != nil {
			return
		}
	}
}

// resumeAll is the first act of a new leader: whoever yielded to the one
// before it, and was not told what came of that, goes on. What that leader
// proposed has been applied here or never will be. It does not wait: a node that
// is silent, perhaps that of the leader before, must hold up neither the others nor
// what else is due. Until a primary was told it is not asked to yield: the late
// resumption would undo its consent.
func (l *lead) resumeAll(y *yielding) {
	v, err := l.current()
	if err != nil {
		l.logged("cannot list the primaries that must resume serving", err)
		return
	}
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
		l.spawn(func() {
			for _, g := range led[n] {
				l.resume(g.ID, g.Epoch)
				y.release(g.ID)
			}
		})
	}
}

// rotate makes another member primary if the present one consented, and tells
// whether that one surely keeps its seat. A proposal whose outcome is not
// known may still come to be, at this leader or at the next: the primary may
// not be told to go on before the log says so (I-6).
func (l *lead) rotate(q placement.Yield, consented bool) (stays bool, err error) {
	for l.ctx.Err() == nil {
		err = l.change(l.ctx, func(tx meta.Tx, now int64) (string, error) {
			if consented {
				if _, err := placement.Rotate(tx, now, q.Group, q.Epoch, q.To); err != nil {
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
		if l.await(l.ctx, nil, driveWait) != nil {
			break
		}
	}
	return false, l.m.notLeader()
}

// rebuildTable makes the table that new data is placed by anew if groups or
// space may have changed.
func (l *lead) rebuildTable() {
	v, err := l.current()
	if err != nil {
		return
	}
	f := l.factsOf(v)
	l.table.Store(placement.NewTable(v, f))
	l.cacheCapacities(v, f)
}

// reapTrees empties volumes that were deleted by force, a little at a time.
func (l *lead) reapTrees() {
	if !l.opens.complete() {
		return
	}
	l.littleByLittle("cannot remove the files of deleted volumes", key.KindReaping, func(tx meta.Tx) (bool, error) {
		return namespace.ReapTree(tx, l.timestamp(), l.leasing.OpenFiles(), reapMax)
	})
}

// recount counts what was in directories before they had a quota, or had one no
// more, a little at a time.
func (l *lead) recount() {
	l.littleByLittle("cannot recalculate quota usage", key.KindRecount, func(tx meta.Tx) (bool, error) {
		return namespace.Recount(tx, recountMax)
	})
}

// littleByLittle has fn change something if there is a key of a kind, and
// driveReaping look again at once if there is more to do.
func (l *lead) littleByLittle(what string, kind key.Kind, fn func(tx meta.Tx) (more bool, err error)) {
	found, err := query(l, func(tx meta.Tx) (found bool, _ error) {
		lo, hi := key.Range(key.VolumePartition, kind)
		tx.Scan(lo, hi, func(_, _ []byte) bool { found = true; return false })
		return found, nil
	})
	if err != nil || !found {
		l.logged(what, err)
		return
	}
	more := false
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (note string, err error) {
		more, err = fn(tx)
		return what, err
	})
	l.logged(what, err)
	if err == nil && more {
		l.tidy()
	}
}

// primaryOf returns a group and the address of its primary; gone tells that
// there is no such group any more.
func (l *lead) primaryOf(id ashlar.PGID) (g *placement.Group, addr string, gone bool) {
	v, err := l.current()
	if err != nil {
		return nil, "", false
	}
	if g = v.Group(id); g == nil {
		return nil, "", true
	}
	n, ok := v.Primary(g)
	if !ok {
		return g, "", false
	}
	return g, n.Addr, false
}

// cleanupPrimaryOf is primaryOf for deletions and merges. The address is empty while they must wait.
func (l *lead) cleanupPrimaryOf(id ashlar.PGID) (g *placement.Group, addr string, gone bool) {
	g, addr, gone = l.primaryOf(id)
	if v, err := l.current(); addr != "" && (err != nil || v.DelaysCleanup(g, l.opTime())) {
		return g, "", false
	}
	return g, addr, gone
}
