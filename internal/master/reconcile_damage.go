package master

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A reconciliation derives sizes and layouts from the chunks of one replica, the source, and no repair runs
// before it. This file keeps damage of the source out of the result (I-15, I-16).

// reachedReplica is a replica on a node that has responded.
type reachedReplica struct {
	*wire.Replica
	node *reachedNode
	disk *wire.DiskContents
}

// replicasOf returns the replicas on some nodes, by group. Those that were in sync last come first.
func replicasOf(nodes []*reachedNode) map[ashlar.PGID][]reachedReplica {
	all := map[ashlar.PGID][]reachedReplica{}
	for _, n := range nodes {
		for i := range n.Disks {
			d := &n.Disks[i]
			for j := range d.Replicas {
				p := &d.Replicas[j]
				all[p.Config.ID] = append(all[p.Config.ID], reachedReplica{p, n, d})
			}
		}
	}
	for _, replicas := range all {
		slices.SortStableFunc(replicas, func(a, b reachedReplica) int { return cmp.Compare(b.LastInSync, a.LastInSync) })
	}
	return all
}

// replicaOn returns a group's replica on a disk, which must have one.
func (r *reconciliation) replicaOn(g ashlar.PGID, disk wire.UUID) reachedReplica {
	return r.replicas[g][slices.IndexFunc(r.replicas[g], func(p reachedReplica) bool { return p.disk.UUID == disk })]
}

func (p reachedReplica) isInSync(g *placement.GroupSource) bool {
	return p.disk.UUID == g.Disk || slices.Contains(g.Peers, p.disk.UUID)
}

// isCurrent reports whether the replica has every acknowledged write to a chunk that last changed in an epoch.
// After a power loss, an out-of-sync replica may lack writes of any epoch.
func (p reachedReplica) isCurrent(g *placement.GroupSource, changed ashlar.Epoch) bool {
	return p.isInSync(g) || changed != 0 && changed <= p.LastInSync && !p.Unverified
}

// lastChange returns the epoch for isCurrent, or 0 if it is unknown or not needed.
func (r *reconciliation) lastChange(ctx context.Context, g *placement.GroupSource, k wire.ChunkKey) (ashlar.Epoch, error) {
	if len(r.replicas[g.ID]) == 1+len(g.Peers) {
		return 0, nil
	}
	var reply wire.ContentEpoch
	err := r.ask(ctx, r.replicaOn(g.ID, g.Disk).node, &wire.GetContentEpoch{Disk: g.Disk, Group: g.ID, Chunk: k}, &reply)
	return reply.Epoch, err
}

// rebuiltGroups returns the groups that may lack chunks on a disk, because its catalog was rebuilt.
func (r *reconciliation) rebuiltGroups(ctx context.Context, n *reachedNode, disk wire.UUID) ([]ashlar.PGID, error) {
	var reply wire.RebuiltGroups
	err := r.ask(ctx, n, &wire.ListRebuiltGroups{Disk: disk}, &reply)
	return reply.Groups, err
}

// addLostChunks adds the chunks that only other replicas than a rebuilt source have. The group's primary will
// treat the same chunks as missing files.
func (s *diskScan) addLostChunks(ctx context.Context, g *placement.GroupSource, source reachedReplica) error {
	own, err := s.layersOf(ctx, source)
	if err != nil {
		return err
	}
	for _, p := range s.replicas[g.ID] {
		if p == source {
			continue
		}
		theirs, err := s.layersOf(ctx, p)
		if err != nil {
			return err
		}
		finder := s.newChunkFinder(g, p)
		err = s.listChunks(ctx, p, func(chunks []wire.ChunkSummary) error {
			s.mu.Lock()
			chunks = slices.DeleteFunc(chunks, func(c wire.ChunkSummary) bool {
				return !s.run.LacksChunk(g.ID, c.ChunkKey) || own.MayHaveRemoved(c.Layer, theirs)
			})
			s.mu.Unlock()
			return s.addChunks(ctx, finder, chunks)
		})
		if err != nil {
			return fmt.Errorf("cannot compare it with disk %s:%s: %w", p.node.Name, p.disk.Path, err)
		}
	}
	return nil
}

// chunkFinder looks up chunks on the replicas of a group, in ascending order. It reads each chunk at most once.
type chunkFinder struct {
	*reconciliation
	group  *placement.GroupSource
	lister reachedReplica // whose chunks are looked up on the others
	// pages has the rest of each disk's last reply. It is empty only after the disk's last chunk.
	pages map[wire.UUID][]wire.ChunkSummary
}

func (r *reconciliation) newChunkFinder(g *placement.GroupSource, lister reachedReplica) *chunkFinder {
	return &chunkFinder{r, g, lister, map[wire.UUID][]wire.ChunkSummary{}}
}

// find returns the zero value if the replica lacks the chunk.
func (f *chunkFinder) find(ctx context.Context, p reachedReplica, k wire.ChunkKey) (wire.ChunkSummary, error) {
	page, asked := f.pages[p.disk.UUID]
	if !asked || len(page) > 0 && page[len(page)-1].Compare(k) < 0 {
		var reply wire.ChunkPage
		if err := f.ask(ctx, p.node, &wire.ListChunks{Disk: p.disk.UUID, Group: f.group.ID, From: k}, &reply); err != nil {
			return wire.ChunkSummary{}, fmt.Errorf("cannot look up a damaged chunk on disk %s:%s: %w", p.node.Name, p.disk.Path, err)
		}
		page = reply.Chunks
	}
	i, found := slices.BinarySearchFunc(page, k, wire.ChunkSummary.Compare)
	if f.pages[p.disk.UUID] = page[i:]; !found {
		return wire.ChunkSummary{}, nil
	}
	return page[i], nil
}

// replaceDamaged replaces a damaged summary by the best one of the other replicas.
func (f *chunkFinder) replaceDamaged(ctx context.Context, c *wire.ChunkSummary) error {
	if !c.IsDamaged() {
		return nil
	}
	changed, err := f.lastChange(ctx, f.group, c.ChunkKey)
	if err != nil {
		return err
	}
	var outdated wire.ChunkSummary
	for _, p := range f.replicas[f.group.ID] {
		if p == f.lister || !c.IsDamaged() {
			continue
		}
		switch other, err := f.find(ctx, p, c.ChunkKey); {
		case err != nil:
			return err
		case other.Size == 0:
		case !p.isCurrent(f.group, changed):
			outdated = other
		case c.Size == 0 || !other.IsDamaged():
			*c = other
			c.Modified += int64(p.node.lag - f.lister.node.lag) // on the lister's clock
		}
	}
	if c.Size == 0 && outdated.Size != 0 { // a later repair takes this header
		c.Size, c.Origin, c.LostRecords = outdated.Size, outdated.Origin, true
	}
	return nil
}
