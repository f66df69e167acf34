package master

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/consensus"
	"github.com/ashlarfs/ashlar/internal/meter"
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

// Consensus returns how far this master's log is; ok is false while it is no member.
func (r *Role) Consensus(ctx context.Context) (st consensus.Status, ok bool) {
	if m := r.now.Load().master; m != nil {
		if n := m.node.Load(); n != nil {
			st, err := n.Status(ctx)
			return st, err == nil
		}
	}
	return st, false
}
