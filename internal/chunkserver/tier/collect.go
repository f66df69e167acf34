package tier

import (
	"errors"
	"math/bits"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// collection describes the stripes that collect has left.
type collection struct {
	stripes  int
	retired  bool // some await their removal
	again    bool // some may be removed at once
	complete bool // every holder has answered
	// broken has some of the live stripes that have lost pages, or for which too few shards were listed.
	broken map[wire.StripeID]bool
}

// collect retires the group's unused stripes, and removes those that have been retired for long enough (I-18).
// No encoding of this worker may be in progress.
//
// A degraded group retires nothing, because an absent replica may reference any live stripe. That replica has already
// confirmed that it does not reference the retired stripes, so a disk that needs their space does not wait for it.
func (p *pass) collect() (left collection, err error) {
	cfg := p.g.Config()
	var batch []shardset.Listed
	left.broken = map[wire.StripeID]bool{}
	left.complete, err = p.w.cfg.Shards.List(p.g.Context(), cfg.Pool, cfg.ID, func(s shardset.Listed) (err error) {
		// A later primary may be about to reference its stripe. The replicas refuse the references of earlier ones.
		if left.stripes++; s.ID.Epoch > cfg.Epoch {
			return nil
		}
		if batch = append(batch, s); len(batch) == wire.StripeIDsMax {
			err, batch = p.collectBatch(batch, &left), batch[:0]
		}
		return err
	})
	if err == nil && len(batch) > 0 {
		err = p.collectBatch(batch, &left)
	}
	return left, err
}

func (p *pass) collectBatch(batch []shardset.Listed, left *collection) error {
	unused, err := p.findUnused(batch)
	if err != nil {
		return err
	}
	var retire, reinstate, remove []wire.StripeID
	now, recalling := time.Unix(0, p.w.cfg.Clock.Wall()), p.policy.Mode == wire.TierRecall
	for _, s := range batch {
		switch {
		case !unused[s.ID] && s.Retired != 0: // a replica was restored from a snapshot
			reinstate = append(reinstate, s.ID)
		case !unused[s.ID]:
			if (s.Partial || bits.OnesCount16(s.Live) < int(s.ID.Code.Data)) && len(left.broken) < tasksMax {
				left.broken[s.ID] = true
			}
		case p.degraded && (s.Live != 0 || !s.ShortOfSpace):
		case s.Live != 0:
			retire, left.again = append(retire, s.ID), true
		case recalling || s.ShortOfSpace || now.Sub(time.Unix(s.RetiredAt, 0)).Abs() >= p.w.cfg.Retention: // a clock may have been far ahead
			remove, left.again = append(remove, s.ID), left.again || recalling
		default:
			left.retired = true
		}
	}
	ctx, shards := p.g.Context(), p.w.cfg.Shards
	if len(remove) > 0 && !p.state.audit.stripesFound {
		return errors.Join(shards.Reinstate(ctx, reinstate), p.findStripes(left))
	}
	return errors.Join(shards.Reinstate(ctx, reinstate), shards.Retire(ctx, retire), shards.Remove(ctx, remove))
}

// findStripes checks that the referenced stripes exist, once in each epoch before a removal. A disk that was restored from
// a snapshot may reference a deleted stripe, whose successor then has the only copy (I-16). The repair either
// finds the blocks, or makes them unresolved. The next audit then deletes nothing.
func (p *pass) findStripes(left *collection) error {
	left.again = true
	err := EachChunkWithoutStripe(p.g.Context(), p.w.cfg.Shards, p.w.cfg.Store, p.g.Config(), p.g.Repair)
	p.state.audit.stripesFound = err == nil
	return err
}

// findUnused returns the stripes that no in-sync replica references. In one epoch, only this worker gives a replica a reference
// that it does not have yet. So each answer stays true.
func (p *pass) findUnused(batch []shardset.Listed) (map[wire.StripeID]bool, error) {
	ids := make([]wire.StripeID, len(batch))
	for i, s := range batch {
		ids[i] = s.ID
	}
	for _, m := range p.g.Config().Members {
		if len(ids) == 0 || m.State != ashlar.InSync {
			continue
		}
		var reply wire.UnusedStripes
		if err := p.g.Ask(p.g.Context(), m.Disk, &wire.FindUnusedStripes{Attempt: p.attempt(m.Disk), Stripes: ids}, &reply); err != nil {
			return nil, err
		}
		ids = reply.Stripes
	}
	unused := make(map[wire.StripeID]bool, len(ids))
	for _, id := range ids {
		unused[id] = true
	}
	return unused, nil
}
