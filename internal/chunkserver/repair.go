package chunkserver

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file connects package repair to a replica.

// withRepair runs an operation on the local disk, and repairs the damage that it meets. The operation
// must be one that the primary has ordered.
func (t *replica) withRepair(ctx context.Context, e ashlar.Epoch, op func() error) error {
	if err := op(); damage(err) == nil {
		return err
	}
	return t.repairer(e).Do(ctx, op)
}

// execute runs this replica's part of a replicated operation.
func (t *replica) execute(e ashlar.Epoch, op func() error) error {
	return t.guarded(e, func() error { return t.withRepair(t.localJob(e), e, op) })
}

// repairer returns a Repairer for one operation in an epoch.
func (t *replica) repairer(e ashlar.Epoch) *repair.Repairer {
	r := &repair.Repairer{
		Store: t.d.store, Log: t.l.s.log.With("disk", t.d.path), Cluster: repairCluster{t, e}, Epoch: e,
		MergeStep: &t.merger.step, Ordered: true, Before: t.before, OrderMissed: t.orderMissed.Load(),
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// If the epoch is over, the other replicas refuse to answer.
	r.Primary = t.sm.Primary() && t.sm.Epoch() == e
	r.Patient = r.Primary && t.l.s.clk.Now().Sub(t.made) < t.l.s.cfg.patience // the other nodes may be starting too
	for _, m := range t.sm.Config().Members {
		if m.Disk != t.d.number() {
			r.Peers = append(r.Peers, repair.Peer{Member: m})
		}
	}
	return r
}

// repairRecords runs before a change of a range, which is the write w or a truncation. The change raises the
// chunk's content epoch and supersedes a digest. An in-sync replica needs these to repair lost records once the
// others are gone, so it first repairs their blocks or records them as unresolved (I-16). A failure does not
// stop the change (I-17), but a cancellation does. The change is then repeated in the next epoch.
//
// Without another in-sync replica, a damaged header is an error. So each attempt must begin with this call.
func repairRecords(t *replica, k chunkstore.Key, at chunkstore.Region, w *wire.Write, e ashlar.Epoch) error {
	lost, err := chunkstore.LostRecords(t.d.store, k, at.Off, at.Len)
	if err != nil && len(t.peers(e)) == 0 {
		return err
	}
	if lost == nil || t.isSyncing() {
		return nil
	}
	ctx, r := t.localJob(e), t.repairer(e)
	r.Write, r.Patient = w, false
	if err := unlessDamage(r.UnlockedBlocks(ctx, k, lost)); err != nil && ctx.Err() == nil {
		r.Log.Warn("cannot repair a damaged chunk", "chunk", k.String(), "err", err)
	}
	return ctx.Err()
}

// isSyncing reports whether this replica is being resynchronized.
func (t *replica) isSyncing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	at := cfg.Index(t.d.number())
	return at >= 0 && cfg.Members[at].State == ashlar.Syncing
}

// repairChunk repairs a chunk on all in-sync replicas. Requests to the chunk wait meanwhile.
func (t *replica) repairChunk(ctx context.Context, k chunkstore.Key, e ashlar.Epoch) (repair.Counts, error) {
	r := t.repairer(e)
	err := t.withChunk(ctx, k, e, func() error {
		if removing, err := t.layers.isRemoving(k, e); removing || err != nil {
			return err
		}
		return r.AllReplicas(ctx, k)
	})
	if !t.merger.mayDiffer(k.Layer) {
		t.d.differed.Add(r.Differed)
	}
	return r.Counts, err
}

// withChunk lets the primary change a chunk while requests to it wait.
func (t *replica) withChunk(ctx context.Context, k chunkstore.Key, e ashlar.Epoch, f func() error) error {
	s := span(k.Layer, k.Index, 0, ashlar.ChunkSizeMax, false)
	if err := t.lock(ctx, e, s); err != nil {
		return err
	}
	defer t.unlock(s)
	return t.guarded(e, f)
}

// unlessDamage returns nil for an error that reports unresolved blocks. They fail only reads (I-17).
func unlessDamage(err error) error {
	if ashlar.KindOf(err) == ashlar.Corrupt {
		return nil
	}
	return err
}

// repairCluster implements repair.Cluster.
type repairCluster struct {
	t     *replica
	epoch ashlar.Epoch
}

func (c repairCluster) Ask(ctx context.Context, p repair.Peer, req, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, memberSlow)
	defer cancel()
	err := c.t.l.s.cfg.RPC.Call(ctx, p.Addr, req, reply)
	if !errors.Is(err, ashlar.NotReady) || p.Replaced || p.State != ashlar.Syncing {
		return err
	}
	// A primary serves before its syncing members have recorded the epoch. One may have the last copy (I-16).
	if err := c.awaitAdoption(ctx, p); err != nil {
		return err
	}
	return c.t.l.s.cfg.RPC.Call(ctx, p.Addr, req, reply)
}

// awaitAdoption returns when a member has recorded the epoch. It fails unless this replica is the epoch's primary.
func (c repairCluster) awaitAdoption(ctx context.Context, p repair.Peer) error {
	t := c.t
	t.mu.Lock()
	cfg, primary := *t.sm.Config(), t.sm.Primary()
	t.mu.Unlock()
	if !primary || cfg.Epoch != c.epoch {
		return ashlar.NotReady
	}
	return t.l.s.cfg.RPC.Call(ctx, p.Addr, &wire.Adopt{Disk: p.Disk, Group: cfg}, new(wire.Handover))
}

func (c repairCluster) Call(ctx context.Context, disk ashlar.DiskID, req, reply wire.Message) error {
	if reply == nil {
		return c.t.peer(disk, c.epoch).change(req)
	}
	return c.t.peer(disk, c.epoch).call(ctx, req, reply)
}

func (c repairCluster) AskLeader(ctx context.Context, req, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, positionCall)
	defer cancel()
	return c.t.l.s.cfg.Leader.Call(ctx, req, reply)
}

func (c repairCluster) RemovedDisks(ctx context.Context, disks []ashlar.DiskID) ([]ashlar.DiskID, error) {
	return c.t.l.removedDisks(ctx, disks)
}

func (c repairCluster) ReportAmbiguous(ctx context.Context, k chunkstore.Key, origin wire.Origin, blocks int) error {
	return c.t.l.reportAmbiguous(ctx, k, origin, blocks)
}

func (c repairCluster) MissedNoSync(disk ashlar.DiskID, lastInSync ashlar.Epoch) bool {
	return c.t.powerLoss.describe().MissedNoSync(disk, lastInSync)
}

func (c repairCluster) AwaitsRead(k chunkstore.Key, off uint32, failing bool) bool {
	return c.t.repairs.readErrors.awaits(blockKey{k, off}, failing, c.t.l.s.clk.Now())
}

func (c repairCluster) Schedule(k chunkstore.Key) { c.t.repairs.add(k) }

func (c repairCluster) Generation(l ashlar.LayerID) ashlar.Generation {
	return c.t.layers.minGeneration(l, math.MaxUint32)
}

// badSectorWait is how long a client's change waits for a read error to pass.
const badSectorWait = 3 * time.Second

// changeOverBadSectors runs Repairer.OverBadSectors for a write or truncation.
func changeOverBadSectors(t *replica, r *repair.Repairer, change func() error) error {
	ctx := t.localJob(r.Epoch)
	wait := func(*chunkstore.Damage) error {
		clock.Sleep(ctx, t.l.s.clk, badSectorWait)
		return ctx.Err()
	}
	return r.OverBadSectors(ctx, wait, change)
}
