package master

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// countCommit counts a proposal that was applied.
func (l *leaderCore) countCommit(p *proposal) {
	if n := l.m.cfg.Meter; n != nil {
		n.Commits.Add(0, meter.Since(p.began), false)
	}
}

// countRecall counts a wait for leases.
func (l *leaderCore) countRecall(began meter.Instant) {
	if n := l.m.cfg.Meter; n != nil {
		n.Recalls.Add(0, meter.Since(began), false)
	}
}

// Log returns how long this master's log is, zeros if that is not known before ctx ends.
func (r *Role) Log(ctx context.Context) (entries, bytes uint64) {
	m := r.now.Load().master
	if m == nil || m.node.Load() == nil {
		return 0, 0
	}
	st, err := m.node.Load().Status(ctx)
	if err != nil {
		return 0, 0
	}
	return max(st.Last+1, st.First) - st.First, uint64(st.LogBytes)
}

// Store returns the figures of this master's metadata store, or zeros if the node is not a master.
func (r *Role) Store() kv.Stats {
	if m := r.now.Load().master; m != nil {
		return m.store.Stats()
	}
	return kv.Stats{}
}
