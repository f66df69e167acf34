package chunkserver

import (
	"context"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file connects package shardset to the chunkserver.

func newShardNode(l *incarnation) *shardset.Node {
	s := l.s
	cfg := shardset.Config{
		Session: l.session, Clock: s.clk, Log: s.log, CallLeader: s.cfg.Leader.Call, CallNode: s.cfg.RPC.Call, Spawn: l.spawn,
		Groups: func() []wire.GroupTier { return tierReports(l) },
	}
	for _, d := range l.present {
		cfg.Disks = append(cfg.Disks, shardDisk(d))
	}
	return shardset.New(cfg)
}

func shardDisk(d *disk) shardset.Disk {
	store := d.store
	return shardset.Disk{
		ID: d.number(),
		Store: shardstore.Config{
			FS: d.watch.fs, Dir: store.Dir(), Cluster: d.s.cfg.Cluster, GiveUp: store.GiveUp, Failed: store.Failed,
			Reserve: func(bytes uint64) error { return chunkstore.ReserveSpace(store, bytes, chunkstore.Repair) },
			Present: func() error { return chunkstore.CheckPresent(store) },
			Enable:  func() error { return chunkstore.EnableStripes(store) },
		},
		Spend: d.spendOnShard, ServeClient: d.serveClient, YieldToClients: d.letClients,
		StripesEnabled: func() bool { return store.Failed() == nil && chunkstore.StripesEnabled(store) },
		Usage: func() (free, total uint64) {
			f := d.size.Load()
			return f.Free, f.Total
		},
	}
}

// spendOnShard implements shardset.Disk.Spend, and counts the bytes as repair traffic. It pays a low bandwidth in
// installments of a quarter second, because the leader measures no speed from a counter that pauses.
func (d *disk) spendOnShard(ctx context.Context, pool uint32, n, fanIn int) error {
	step := max(1, int(min(d.s.budget.bandwidth(pool)/4, math.MaxInt32))/max(1, fanIn))
	for {
		part := min(n, step)
		if err := d.spend(ctx, pool, part*fanIn); err != nil {
			return err
		}
		d.s.synced.Add(uint64(part))
		if n -= part; n == 0 {
			return nil
		}
	}
}

// shardHandler returns the handler of the requests in shardset.Requests.
func shardHandler(s *Server) rpc.Handler {
	return func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		l, err := s.current()
		if err != nil {
			return nil, err
		}
		defer l.leave()
		return l.shards.Serve(ctx, r.Msg, r.Buffer)
	}
}

// shardsToScrub is the part of a manual scrub that verifies the shards of one disk, or of all for disk 0.
func shardsToScrub(l *incarnation, only ashlar.DiskID) scrub.Shards {
	return scrub.Shards{
		Count: l.shards.ShardCount(only),
		Run: func(ctx context.Context, done func(r scrub.Result, skipped bool)) {
			l.shards.Scrub(ctx, only, func(s shardset.Scrubbed) {
				done(scrub.Result{Bytes: s.Bytes, Damaged: s.Damaged, Repaired: s.Repaired}, s.Skipped)
			})
		},
	}
}
