package chunkserver

import (
	"cmp"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scrubChunk verifies a chunk on all in-sync replicas and compares them. If it finds a fault, it
// blocks writes, looks again and repairs the chunk. It fails if the chunk could not be compared.
func (t *replica) scrubChunk(k chunkstore.Key, e ashlar.Epoch) (scrub.Result, error) {
	ctx := t.localJob(e)
	err := scrubStripe(t, k, e)
	partial := errors.Is(err, chunkstore.ErrStripeUnavailable)
	if err != nil && !partial {
		return scrub.Result{}, err
	}
	n, bad, err := t.d.store.Verify(k)
	result := scrub.Result{Bytes: n, Partial: partial, Origins: map[ashlar.DiskID]wire.Origin{}}
	if err == nil && len(bad) == 0 {
		same := true
		for _, m := range t.peers(e) {
			c, err := t.repairer(e).Compare(ctx, k, m)
			if err == nil {
				result.Origins[m] = c.Origin
			}
			same = same && err == nil && c.Equal()
		}
		if info, ok, err := t.d.store.Info(k); err == nil && ok {
			result.Origins[t.d.number()] = info.Origin
		}
		if same {
			return result, nil
		}
	}
	found, err := t.repairChunk(ctx, k, e)
	if unlessDamage(err) != nil && ctx.Err() == nil && !errors.Is(err, errTruncating) {
		t.l.s.log.Warn("cannot repair a damaged chunk", "chunk", k.String(), "disk", t.d.path, "err", err)
	}
	// These errors can last, and must not keep the scrub from the group's other chunks (I-17).
	unrepaired := ashlar.KindOf(err) == ashlar.Corrupt || ashlar.KindOf(err) == ashlar.NoSpace
	if ended := cmp.Or(ctx.Err(), t.d.failed()); ended != nil || err != nil && !unrepaired {
		return result, cmp.Or(ended, err)
	}
	if unrepaired { // the repair may have failed before it counted a block
		found.Damaged = max(found.Damaged, found.Repaired+1)
	}
	if found.Damaged > 0 { // the simulation reads this message
		t.l.s.log.Debug("a scrub has found damaged blocks", "chunk", k.String(), "blocks", found.Damaged, "repaired", found.Repaired)
	}
	result.Damaged, result.Repaired = found.Damaged, found.Repaired
	return result, nil
}
