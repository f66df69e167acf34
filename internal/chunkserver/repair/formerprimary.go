package repair

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica can return from a power loss after the primary has changed. This file lets the new primary
// accept the copies that the former one would accept, if that one is still in sync (I-16).

// readPowerLosses asks the in-sync replicas for their recoveries, if any other replica can answer.
func (s *search) readPowerLosses(ctx context.Context) {
	r := s.r
	if !r.Primary || !slices.ContainsFunc(r.Peers, func(p Peer) bool { return !p.inSync() && !p.offline() }) {
		return
	}
	for _, p := range r.Peers {
		var loss wire.PowerLoss
		q := &wire.ReadPowerLoss{Attempt: wire.Attempt{Disk: p.Disk, Group: s.key.Group, Epoch: r.Epoch}}
		if p.inSync() && r.ask(ctx, p, q, &loss) == nil {
			s.powerLosses = append(s.powerLosses, loss)
		}
	}
}

// copyOn is Repairer.copyOn with the results of readPowerLosses.
func (s *search) copyOn(p Peer, theirs *wire.Blocks, b wire.Block) Copy {
	c := s.r.copyOn(p, theirs, b)
	for _, loss := range s.powerLosses {
		c.MissedNoSync = c.MissedNoSync || loss.MissedNoSync(c.Disk, c.LastInSync)
	}
	return c
}

// predates reports whether an in-sync replica has the block's fingerprint in a generation below gen. This
// replica's own generation can be higher, because a resynchronization undoes a truncation without lowering it.
func (s *search) predates(e *Evidence, gen ashlar.Generation) bool {
	for i, c := range e.Copies {
		same := c.InSync && c.Place == SameLayer && c.Is(wire.BlockKnown) && c.Fingerprint == e.Own.Fingerprint
		if theirs := s.sources[i].gen; same && theirs != 0 && theirs < gen {
			return true
		}
	}
	return false
}
