package master

import (
	"time"
)

// Failure detection and fencing decide how long a failover takes. They run outside the task runner,
// so they never back off.

const (
	// watchEvery is the period of both loops.
	watchEvery = 100 * time.Millisecond
	// steadyGap is the longest pause of the failure detector that does not restart all timeouts.
	steadyGap = time.Second
)

// detectFailures ends the sessions of unresponsive clients and chunkservers. It must do no slow work.
func (l *leaderCore) detectFailures() {
	ticker := l.m.clk.NewTicker(watchEvery)
	defer ticker.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.failureProven:
			l.awaitOthers() // processes that have failed together are marked down together
			l.keepSteady()
		case <-ticker.C():
			if !l.keepSteady() {
				continue
			}
		}
		l.expireSessions()
		l.expireServers()
	}
}

// keepSteady reports whether the leader has been able to renew sessions without
// a gap. After a gap, all timeouts restart, because clients may have tried to
// renew during it.
func (l *leaderCore) keepSteady() bool {
	now := l.m.clk.Now()
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	if !l.m.node.Load().LeaseValid() || now.Sub(l.ticked) > steadyGap {
		l.steady = now
	}
	l.ticked = now
	return l.steady != now
}

// completeFences releases the locks of fenced and closed sessions. In a new cluster, it first writes the initial records.
func (l *leaderCore) completeFences() {
	for {
		if !l.m.initialised.Load() {
			l.info.LogFailure("cannot initialize the metadata of the new cluster", l.initCluster())
		}
		if l.m.node.Load().LeaseValid() {
			l.tasks.Record("fence expired sessions", l.finishFences())
			l.tasks.Record("release the locks of ended sessions", l.releaseEnded(l.ctx))
		}
		if l.Wait(l.ctx, l.nodesChanged, watchEvery) != nil {
			return
		}
	}
}
