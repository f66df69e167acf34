package master

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// timeStoreInterval is how often a leader stores an operation time that is ahead of the cluster time.
const timeStoreInterval = 10 * time.Second

// times returns the operation time, and by how much it is ahead of the time for timestamps.
//
// The operation time measures the expiry of tickets and fences (I-7) and all other timeouts, so it
// never goes back. It follows the cluster time forward. After a small step back, it runs at three
// quarters of its speed until the cluster time has caught up, and timestamps use it too. After a
// large step back, it stays ahead and runs at full speed, and timestamps use the cluster time.
func (l *leaderCore) times() (now, ahead int64) {
	l.timeMu.Lock()
	defer l.timeMu.Unlock()
	wall, at := l.m.clusterTime(), l.m.clk.Now()
	passed := int64(at.Sub(l.nowAt))
	if l.nowAt = at; l.now+passed-wall > int64(wire.ClockSkewMax) {
		l.now += passed
		return l.now, l.now - wall
	}
	l.now = max(wall, l.now+passed*3/4)
	return l.now, 0
}

func (l *leaderCore) OperationTime() int64 {
	now, _ := l.times()
	return now
}

// resumeTime starts the operation time of a term from the stored one. If that is ahead of the
// cluster time, the previous leader may have signed tickets until it was due to store it again.
func (l *leaderCore) resumeTime(stored int64) {
	if l.now, l.nowAt = stored, l.m.clk.Now(); stored-l.m.clusterTime() > int64(wire.ClockSkewMax) {
		l.now += int64(timeStoreInterval + sweepEvery)
	}
}

// storeTime stores the operation time while the next leader cannot derive it from the cluster time.
// Otherwise that leader could drop a fence before the session's last ticket has expired (I-7).
func (l *leaderCore) storeTime(ctx context.Context) error {
	if now, ahead := l.times(); ahead == 0 || now-l.m.storedTime() < int64(timeStoreInterval) {
		return nil
	}
	return l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		meta.SetTime(tx, env.Now)
		return "time", nil
	})
}

// storedTime returns the operation time of the last applied change, or 0 if that is unreadable.
func (m *Master) storedTime() int64 {
	stored, _ := leader.Query(m, meta.Time) // newLeaderCore reports a damaged record
	return stored
}
