package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// The files whose layers are merged.
const (
	mergedChunkSize = 256 * kib
	mergedChunks    = 64
	// prunedOffset is where a write covers the rest of a chunk of the pruned layer.
	prunedOffset = 100 * kib
)

// missedTime is long enough for a step of each merge, but too short for the masters to drop a paused replica.
const missedTime = 1200 * time.Millisecond

// playMerging kills all nodes during an upward and a downward merge, of which one node has missed a step.
// The sizes of the layers make the leader choose these methods: see docs/internals/protocol/layers.md.
func playMerging(ctx context.Context, s *scene) error {
	writeEachChunk := func(name string, offset, length int64) {
		for chunk := range int64(mergedChunks) {
			s.write(name, chunk*mergedChunkSize+offset, length)
		}
	}
	// Pruning copies nothing, so it cannot be slowed down. The scenario has its result.
	s.write("pruned", 0, 4*mib)
	s.clone("pruned", "pruned-old")
	s.write("pruned", mergedChunkSize+prunedOffset, 300*kib)
	s.delete("pruned-old")

	s.write("down", 0, mergedChunks*mergedChunkSize)
	s.clone("down", "down-old")
	writeEachChunk("down", 32*kib, 12*kib)
	s.truncate("down", (mergedChunks-3)*mergedChunkSize+1000)
	s.write("down", (mergedChunks-1)*mergedChunkSize, 5000)
	s.clone("down", "down-clone")
	s.write("down", 0, 40*kib)

	s.write("up", 0, mergedChunks*mergedChunkSize)
	s.clone("up", "up-old")
	writeEachChunk("up", 32*kib, 160*kib)
	s.truncate("up", (mergedChunks-3)*mergedChunkSize+1000)
	s.write("up", (mergedChunks-1)*mergedChunkSize, 5000)
	if s.err != nil {
		return s.err
	}
	if err := s.await(ctx, "the layer is pruned", reclaimed); err != nil {
		return err
	}

	// Two merges run together only if they are queued before the leader's pass begins.
	if err := s.commands(ctx, "pool set default --repair-bandwidth 128KiB", "repair pause default"); err != nil {
		return err
	}
	status, err := s.Status(ctx)
	if err != nil {
		return err
	}
	s.delete("down-old")
	s.delete("up-old")
	if s.err != nil {
		return s.err
	}
	s.mount.Unmount()
	if err := s.await(ctx, "both merges are queued", func(status report.Status) bool { return status.Merging == 2 }); err != nil {
		return err
	}
	if err := s.commands(ctx, "repair resume default"); err != nil {
		return err
	}
	var found map[string]merge
	if err := harness.Poll(ctx, time.Minute, func() error {
		d, err := readDisk(released.DiskDir(s.Dir, "n1")) // This can fail or be wrong, because the node is running.
		if err == nil {
			found, err = d.merges()
		}
		return err
	}); err != nil {
		return err
	}
	node, err := bystander(status, found[upward].group, found[downward].group)
	if err != nil {
		return err
	}
	if err := s.signal(syscall.SIGSTOP, node); err != nil {
		return err
	}
	harness.Elapse(ctx, missedTime)
	err = s.signal(syscall.SIGKILL, released.ScenarioNodes...)
	s.Stop()
	return err
}

// bystander returns a node that is neither the leader nor the primary of some groups.
func bystander(status report.Status, groups ...ashlar.PGID) (string, error) {
	drives := map[string]bool{status.Leader: true}
	for _, g := range status.Groups {
		for _, m := range g.Members {
			drives[m.Node] = drives[m.Node] || m.Primary && slices.Contains(groups, ashlar.PGID(g.ID))
		}
	}
	for _, node := range released.ScenarioNodes {
		if !drives[node] {
			return node, nil
		}
	}
	return "", errors.New("each node is the leader or the primary of a merge; run the command again")
}

// The methods of merges.
const (
	upward   = "upward"
	downward = "downward"
	pruned   = "pruned"
)

// merge names the layers of a merge in one group.
type merge struct {
	group        ashlar.PGID
	lower, upper ashlar.LayerID
}

func (m merge) has(k oldstore.Key) bool {
	return k.Group == m.group && (k.Layer == m.lower || k.Layer == m.upper)
}

// merges returns the merges that have moved some of their chunks but not all, and the pruned layer, by method.
func (d *disk) merges() (map[string]merge, error) {
	// The first chunk of a file has a group of its own, and the truncations have removed a few more.
	const unmoved = mergedChunks - 4
	found := map[string]merge{}
	for group, g := range d.groups {
		for id, l := range g.Layers {
			m := merge{group, l.Parent, id}
			switch lower, upper := d.layer(group, m.lower), d.layer(group, m.upper); {
			case len(lower) == 0 || len(upper) == 0:
			case l.Tombstone && len(lower) >= unmoved && len(upper) < unmoved:
				found[downward] = m
			case !l.Tombstone && len(lower) < mergedChunks-1 && len(upper) >= unmoved:
				found[upward] = m
			case slices.ContainsFunc(lower, func(c *chunk) bool { return len(c.blocks)*ashlar.BlockSize == prunedOffset }):
				found[pruned] = m
			}
		}
	}
	if len(found) < 3 {
		return nil, fmt.Errorf("the disk has only these merges: %v", found)
	}
	return found, nil
}

// layer returns the chunks of a layer, in no order.
func (d *disk) layer(group ashlar.PGID, layer ashlar.LayerID) (chunks []*chunk) {
	for k, c := range d.chunks {
		if k.Group == group && k.Layer == layer {
			chunks = append(chunks, c)
		}
	}
	return chunks
}

func checkMerging(all disks) (err error) {
	var found map[string]merge
	for node, d := range all {
		if found, err = d.merges(); err != nil {
			return fmt.Errorf("%s: %w", node, err)
		}
	}
	const node = "n1"
	up, down := all.compare(node, found[upward].has), all.compare(node, found[downward].has)
	state := fmt.Sprintf("the replicas differ by %+v in the upward merge, and by %+v in the downward merge", up, down)
	if up == (difference{}) || down == (difference{}) {
		return errors.New(state)
	}
	for _, d := range all {
		for _, m := range found {
			if d.groups[m.group].Config.Epoch != all[node].groups[m.group].Config.Epoch {
				return errors.New("the paused node is no longer in sync")
			}
		}
	}
	log.Print(state)
	return nil
}
