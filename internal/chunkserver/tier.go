package chunkserver

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/chunkserver/tier"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file connects package tier to the primaries.

// tierWorkers has the workers of an incarnation's disks. It does not change once the incarnation serves.
type tierWorkers map[*disk]*tier.Worker

func newTierWorkers(l *incarnation) tierWorkers {
	workers, encoder, limits := tierWorkers{}, tier.NewEncoder(), &l.s.cfg.Limits
	for _, d := range l.present {
		workers[d] = tier.NewWorker(tier.Config{
			Disk: d.number(), Store: d.store, Shards: l.shards, Encoder: encoder, Clock: l.s.clk, Log: l.s.log.With("disk", d.path),
			Retention: limits.StripeRetention, AuditEvery: limits.StripeAudit, MinBytes: limits.StripeMin,
			Groups: func() []tier.Group { return tierGroups(l, d) },
		})
	}
	return workers
}

// tierReports describes the groups that an incarnation leads.
func tierReports(l *incarnation) (out []wire.GroupTier) {
	for _, d := range l.present {
		out = append(out, l.tiers[d].Reports()...)
	}
	return out
}

func throttleOf(t *replica) *tier.Throttle { return &t.l.tiers[t.d].Throttle }

// measureSpace updates the figures of a disk, and passes them to its throttle.
func measureSpace(l *incarnation, d *disk) {
	// The shards are counted first. Otherwise a concurrent removal would make the disk seem fuller than it is.
	retired, counted := l.shards.RetiredBytes(d.number())
	if d.look(d.store); counted {
		u := d.size.Load()
		l.tiers[d].Throttle.SetSpace(tier.Space{Total: u.Total - min(u.Total, u.Reserve), Free: u.Free, Retired: retired})
	}
}

// tierGroups returns the groups that a disk serves as their primary.
func tierGroups(l *incarnation, d *disk) (out []tier.Group) {
	for _, t := range l.all() {
		if t.d != d {
			continue
		}
		t.mu.Lock()
		cfg := *t.sm.Config()
		cfg.Members = slices.Clone(cfg.Members)
		serving := t.readyLocked(cfg.Epoch) == nil
		if t.mu.Unlock(); serving {
			out = append(out, &tierGroup{t, cfg})
		}
	}
	slices.SortFunc(out, func(a, b tier.Group) int { return int(a.Config().ID) - int(b.Config().ID) })
	return out
}

// tierGroup implements tier.Group.
type tierGroup struct {
	t   *replica
	cfg ashlar.Group
}

func (g *tierGroup) Config() *ashlar.Group              { return &g.cfg }
func (g *tierGroup) Context() context.Context           { return g.t.localJob(g.cfg.Epoch) }
func (g *tierGroup) YieldToClients(ctx context.Context) { g.t.d.letClients(ctx) }
func (g *tierGroup) Repair(k wire.ChunkKey) error {
	return repairWithStripe(g.t, g.t.repairer(g.cfg.Epoch), g.t.key(k))
}

func (g *tierGroup) Ask(ctx context.Context, disk ashlar.DiskID, req, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, memberPatience)
	defer cancel()
	return g.t.l.s.cfg.RPC.Call(ctx, g.t.memberOn(disk).Addr, req, reply)
}

func (g *tierGroup) Release(k wire.ChunkKey, to *wire.ColdBlocks, allow func() error) error {
	t, e := g.t, g.cfg.Epoch
	return t.withChunk(g.Context(), t.key(k), e, func() error {
		if err := allow(); err != nil {
			return err
		}
		errs := make([]error, len(g.cfg.Members))
		var wg sync.WaitGroup
		for i, m := range g.cfg.Members {
			q := &wire.ReleaseBlocks{Attempt: wire.Attempt{Disk: m.Disk, Group: t.group, Epoch: e}, Chunk: k, ColdBlocks: *to}
			if m.Disk == t.d.number() {
				wg.Go(func() { errs[i] = releaseBlocks(t, q) })
			} else {
				wg.Go(func() { errs[i] = t.peer(m.Disk, e).change(q) })
			}
		}
		wg.Wait()
		if slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, ashlar.Conflict) }) { // the replicas may differ
			t.repairs.add(t.key(k))
		}
		return errors.Join(errs...)
	})
}

// repairWithStripe repairs a chunk on the primary. Unlike a scrub, it reads the cold blocks too.
func repairWithStripe(t *replica, r *repair.Repairer, k chunkstore.Key) error {
	ctx, e := t.localJob(r.Epoch), r.Epoch
	return t.withChunk(ctx, k, e, func() error {
		if removing, err := t.layers.isRemoving(k, e); removing || err != nil {
			return err
		}
		defer t.repairs.add(k) // it deals with the header, and with the other replicas
		return r.Blocks(ctx, k, []chunkstore.Region{{Len: ashlar.ChunkSizeMax}})
	})
}

// repairLostStripes repairs the chunks whose stripes have too few shards. A copy of cold blocks does not reveal these.
func repairLostStripes(ctx context.Context, t *replica, r *repair.Repairer) error {
	if !chunkstore.StripesEnabled(t.d.store) {
		return nil
	}
	rec, _ := t.d.store.Group(t.group)
	return tier.EachChunkWithoutStripe(ctx, t.l.shards, t.d.store, &rec.Config, func(k wire.ChunkKey) error {
		return unlessDamage(repairWithStripe(t, r, t.key(k)))
	})
}

// scrubStripe checks that a chunk's stripe has all its shards. If it has not, the holders rebuild what they
// can, and the chunk's blocks are verified, so that a loss is repaired from another replica or reported.
// It fails with ErrStripeUnavailable if too few shards are reachable to tell.
func scrubStripe(t *replica, k chunkstore.Key, e ashlar.Epoch) error {
	ctx, id, shards := t.localJob(e), chunkstore.StripeOf(t.d.store, k), t.l.shards
	if id.IsZero() {
		return nil
	}
	if m := shards.Map(); m != nil && tier.IsRebuilding(m, id) {
		if shards.Readable(ctx, id) {
			return nil
		}
	} else if present, err := shards.Present(ctx, id); present || err != nil && shards.Readable(ctx, id) {
		return nil // the status reports unreachable holders
	}
	shards.Repair(id)
	return unlessDamage(repairWithStripe(t, t.repairer(e), k))
}

// unavailableAsDamage makes the primary treat a change that has failed for lack of shards like one that has met damage.
// For a write, it sends the blocks that change in part. After a truncation, it reports a replica that has failed alone.
func unavailableAsDamage(t *replica, err error) error {
	if errors.Is(err, chunkstore.ErrStripeUnavailable) {
		return ashlar.E("change chunk", ashlar.Corrupt, t.subject(), chunkstore.ErrStripeUnavailable)
	}
	return err
}

// stripeReader implements chunkstore.StripeReader for all incarnations of a server.
type stripeReader struct{ s *Server }

func (r stripeReader) ReadStripe(ref wire.StripeRef, off uint32, dst []byte) ([]int, error) {
	l := r.s.incarnation.Load()
	if l == nil {
		return nil, errStopped
	}
	return l.shards.Read(l.ctx, ref, off, dst)
}
