package chunkserver

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// salvageTime is the time after which a request ends with the next chunk that becomes readable.
const salvageTime = 2 * time.Second

// salvage is one request to accept the loss of unresolved blocks.
type salvage struct {
	*wire.SalvageLayers
	end    clock.Time
	result wire.Salvaged
}

func (s *Server) handleSalvageLayers(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	v := &salvage{SalvageLayers: r.Msg.(*wire.SalvageLayers), end: s.clk.Now().Add(salvageTime)}
	for _, t := range l.all() {
		if t.isPrimary() && !v.result.More {
			v.noteFailure(v.group(t))
		}
	}
	return &v.result, nil
}

func (v *salvage) noteFailure(err error) {
	if err != nil {
		v.result.Cause = wire.Clip(err.Error(), wire.StallCauseMax)
	}
}

func (v *salvage) group(t *replica) error {
	chunks := t.d.store.Unresolved().In(t.group)
	var keys []wire.ChunkKey
	for _, c := range chunks {
		if slices.Contains(v.Layers, c.Layer) {
			keys = append(keys, c.ChunkKey)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	e, inSync := t.leading()
	if len(inSync) == 0 {
		return ashlar.E("salvage", ashlar.NotReady, t.subject(), nil)
	}
	ctx, r := t.localJob(e), t.repairer(e)
	r.Salvage, r.Patient = true, false
	others := slices.DeleteFunc(slices.Clone(v.Disks), func(d wire.DiskAddr) bool { return t.memberOn(d.Disk).Disk != 0 })
	members := len(r.Peers)
	for _, name := range keys {
		k, before := t.key(name), r.Repaired
		r.Peers = r.Peers[:members]
		if err := r.AddReplaced(ctx, k, others); err != nil {
			v.noteFailure(err)
			break
		}
		err := t.withChunk(ctx, k, e, func() error { return salvageChunk(ctx, r, k) })
		v.noteFailure(err)
		if v.result.More = r.Repaired > before && !t.l.s.clk.Now().Before(v.end); v.result.More {
			break
		}
	}
	v.result.Blocks += r.Accepted
	return nil
}

// salvageChunk accepts the unresolved blocks of a chunk. It first gives up the unreadable pages of its header
// and records, which records their blocks as unresolved.
func salvageChunk(ctx context.Context, r *repair.Repairer, k chunkstore.Key) error {
	atOnce := func(*chunkstore.Damage) error { return nil }
	readRecords := func() error { _, _, err := r.Store.Sums(k); return err }
	if err := unlessDamage(r.OverBadSectors(ctx, atOnce, readRecords)); err != nil {
		return err
	}
	return r.AllReplicas(ctx, k)
}
