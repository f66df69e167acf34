package master

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A reconciliation derives sizes and layouts from the chunks of one replica, and no repair runs before it.
// This file asks the other replicas about a chunk that is damaged there (I-15, I-16).

// chunkFinder looks up chunks of one replica in ascending order. It reads each chunk at most once.
type chunkFinder struct {
	*reconciliation
	node   *reachedNode
	path   string
	inSync bool
	query  wire.ListChunks
	page   []wire.ChunkSummary // the chunks of the last reply that no lookup has passed
	ended  bool
}

// find returns nil if the replica lacks the chunk.
func (f *chunkFinder) find(ctx context.Context, k wire.ChunkKey) (*wire.ChunkSummary, error) {
	for len(f.page) > 0 && f.page[0].Compare(k) < 0 {
		f.page = f.page[1:]
	}
	if len(f.page) == 0 && !f.ended {
		var reply wire.ChunkPage
		f.query.From = k
		if err := f.ask(ctx, f.node, &f.query, &reply); err != nil {
			return nil, fmt.Errorf("cannot look up a damaged chunk on disk %s:%s: %w", f.node.Name, f.path, err)
		}
		f.page, f.ended = reply.Chunks, len(reply.Chunks) == 0
	}
	if f.ended || f.page[0].ChunkKey != k {
		return nil, nil
	}
	return &f.page[0], nil
}

// chunkFinders has the replicas of a group apart from its source, with the in-sync ones first.
type chunkFinders []*chunkFinder

func (r *reconciliation) otherReplicas(g *placement.GroupSource) (all chunkFinders) {
	for _, n := range r.nodes {
		for _, d := range n.Disks {
			if d.UUID == g.Disk || !slices.ContainsFunc(d.Replicas, func(p wire.Replica) bool { return p.Config.ID == g.ID }) {
				continue
			}
			f := &chunkFinder{reconciliation: r, node: n, path: d.Path, query: wire.ListChunks{Disk: d.UUID, Group: g.ID}}
			if f.inSync = slices.Contains(g.Peers, d.UUID); f.inSync {
				all = slices.Insert(all, 0, f)
			} else {
				all = append(all, f)
			}
		}
	}
	return all
}

// replaceDamaged replaces a damaged summary from the node source by the best one of the other replicas.
// Calls must come in the order of the chunks.
func (all chunkFinders) replaceDamaged(ctx context.Context, c *wire.ChunkSummary, source *reachedNode) error {
	for _, f := range all {
		if !c.IsDamaged() || c.Size != 0 && !f.inSync {
			break
		}
		switch other, err := f.find(ctx, c.ChunkKey); {
		case err != nil:
			return err
		case other == nil || other.Size == 0:
		case !f.inSync: // its data may be outdated, but a later repair takes its header
			c.Size, c.Origin, c.Cover = other.Size, other.Origin, wire.CoverUnknown
		case c.Size == 0 || !other.IsDamaged():
			*c = *other
			c.Modified += int64(f.node.lag - source.lag) // on the source's clock
		}
	}
	return nil
}
