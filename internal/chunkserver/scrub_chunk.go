package chunkserver

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scrubChunk verifies a chunk on all in-sync replicas and compares them. If it finds a fault, it
// blocks writes, looks again and repairs the chunk. It fails if the chunk could not be compared.
func (t *seat) scrubChunk(k chunkstore.Key, e ashlar.Epoch) (scrub.Result, error) {
	ctx := t.job(t.d.number(), e)
	n, bad, err := t.d.store.Verify(k)
	result := scrub.Result{Bytes: n, Origins: map[ashlar.DiskID]wire.Origin{}}
	if err == nil && len(bad) == 0 {
		same := true
		for _, m := range t.peers(e) {
			d, origin, header, err := t.differences(ctx, k, m, e)
			if err == nil && !header {
				result.Origins[m] = *origin
			}
			same = same && err == nil && !header && len(d) == 0
		}
		if info, ok, err := t.d.store.Info(k); err == nil && ok {
			result.Origins[t.d.number()] = info.Origin
		}
		if same {
			return result, nil
		}
	}
	s := &replication.Span{Layer: k.Layer, Chunk: k.Index, End: ashlar.ChunkSizeMax}
	if err := t.lock(ctx, e, s); err != nil {
		return result, err
	}
	defer t.unlock(s)
	var found tally
	err = t.guarded(e, func() error { return t.repair(ctx, k, e, &found) })
	if err != nil && ctx.Err() == nil {
		t.logUnrepaired(k, err)
	}
	if ctx.Err() != nil || ashlar.KindOf(err).Retryable() {
		return result, cmp.Or(ctx.Err(), err)
	}
	result.Damaged, result.Repaired = found.damaged.Load(), found.repaired.Load()
	return result, nil
}
