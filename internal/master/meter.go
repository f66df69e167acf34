package master

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// countCommit counts a proposal that was applied.
func (l *lead) countCommit(p *proposal) {
	if n := l.m.cfg.Meter; n != nil {
		n.Commits.Add(0, meter.Since(p.began), false)
	}
}

// countRecall counts a wait for leases.
func (l *lead) countRecall(began meter.Instant) {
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

// getQuotas serves wire.GetQuotas without a session, which a scrape would have to write to the log.
func (l *lead) getQuotas(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		reply, _, _, err := namespace.Evaluate(tx, &namespace.Env{}, &namespace.Call{Cred: &ashlar.Cred{Checked: true}, Body: r.Msg})
		return reply, err
	})
}
