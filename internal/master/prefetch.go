package master

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/space"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// All changes pass through one evaluator, so each of its reads from the disk delays every client.
// Once the store has outgrown its cache, an operation is therefore evaluated twice. The first
// evaluation is a dry run in the request's own goroutine, which only loads the operation's keys
// into the cache. Many dry runs can wait for the disk at once.

// checkStoreSize decides whether operations need a dry run.
func (l *leaderCore) checkStoreSize() { l.prefetching.Store(l.m.store.Stats().ExceedsCache()) }

// prefetch reads the keys that an operation will need. It changes nothing, and ignores errors: the
// evaluator meets them again and reports them.
func (l *leaderCore) prefetch(o *wire.Operation) {
	if !l.prefetching.Load() {
		return
	}
	snap, err := l.m.store.Snapshot()
	if err != nil {
		return
	}
	defer snap.Close()
	tx := &layered{store: snap, over: new(overlay)}
	if permitted(tx, o) != nil {
		return
	}
	if m, ok := o.Body.(*wire.AcquireLease); ok {
		o = &wire.Operation{Session: o.Session, Cred: o.Cred, By: o.By, Body: &wire.GetAttr{Inode: m.Inode}}
	}
	env := l.env()
	env.Space, env.Locks = reservingNothing{l.features.space}, lock.NewQueue()
	env.Cluster, env.Quotas, env.Summarize, env.Outgrown = nil, nil, nil, nil
	if _, _, err := meta.Evaluate(tx, env, o); err == nil {
		_ = leasing.CheckChange(tx, o.Body, tx.Touched()...)
	}
}

// reservingNothing is a meta.Space that gives clients no reservation.
type reservingNothing struct{ *space.Tracker }

func (reservingNothing) Allow(uint32, ashlar.SessionID) (uint64, time.Duration) { return 0, 0 }
