package importer

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
)

// Chunk implements replica.OldDisk.
func (g *group) Chunk(layer ashlar.LayerID, index uint32) (replica.OldChunk, error) {
	c := place{layer, uint64(index)}
	s, exists, err := g.Old.Summary(g.key(c))
	g.mu.Lock()
	defer g.mu.Unlock()
	return replica.OldChunk{Exists: exists, Changed: s.Changed, Doubtful: g.doubtful[c], KnowsHoles: exists && !g.wasSyncing()}, err
}

// Unlisted implements replica.OldDisk.
func (g *group) Unlisted() bool { return !g.trustsCatalog.Load() }

var errFound = errors.New("found")

// ChangedAfter implements replica.OldDisk. It does not read the files of a disk without a catalog.
func (g *group) ChangedAfter(epoch ashlar.Epoch) (bool, error) {
	if _, known, err := g.Old.Changes(g.id, epoch, math.MaxInt); !known || err != nil {
		return true, err
	}
	err := g.eachChange(epoch, func(place) error { return errFound })
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// Inventory implements replica.OldDisk.
func (g *group) Inventory(after ashlar.Epoch) (entries []protocol.Entry, err error) {
	for _, id := range g.stacks.ids {
		record, hidden, err := g.record(id)
		if err != nil {
			return nil, err
		}
		entries = append(entries, protocol.Entry{Kind: protocol.InFamily, Layer: id, Record: protocol.Layer{Family: record.Family}})
		if record.Family = 0; record != (protocol.Layer{}) || hidden != oldstore.NothingHidden {
			entries = append(entries, protocol.Entry{Kind: protocol.HasRecord, Layer: id, Chunk: hidden, Record: record})
		}
	}
	add := func(kind protocol.EntryKind) func(place) error {
		return func(c place) error {
			entries = append(entries, protocol.Entry{Kind: kind, Layer: c.layer, Chunk: uint32(c.index)})
			return nil
		}
	}
	err = g.eachName(place{}, end, add(protocol.Exists))
	for _, id := range g.stacks.ids {
		if children := g.stacks.children[id]; len(children) == 1 && err == nil {
			entries, err = g.appendPair(entries, id, children[0])
		}
	}
	if err == nil && after != protocol.NoChanges {
		err = g.eachChange(after, add(protocol.Changed))
	}
	return entries, err
}

// appendPair appends the entries for the chunks of a layer and its only child.
func (g *group) appendPair(entries []protocol.Entry, lower, upper ashlar.LayerID) ([]protocol.Entry, error) {
	blocks := map[uint32][2]uint32{} // 1 more than each chunk has
	for i, id := range []ashlar.LayerID{lower, upper} {
		err := g.eachName(place{id, 0}, place{id, noChunk}, func(c place) error {
			s, _, err := g.Old.Summary(g.key(c))
			counts := blocks[uint32(c.index)]
			counts[i] = s.Blocks + 1
			blocks[uint32(c.index)] = counts
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	for _, index := range slices.Sorted(maps.Keys(blocks)) {
		entries = append(entries,
			protocol.Entry{Kind: protocol.InPair, Layer: lower, Chunk: index, Blocks: blocks[index]},
			protocol.Entry{Kind: protocol.InPair, Layer: upper, Chunk: index, Blocks: blocks[index], Record: protocol.Layer{Parent: lower}})
	}
	return entries, nil
}

// eachChange calls f for the chunks that are doubtful, are being merged, or may have changed after an epoch.
func (g *group) eachChange(after ashlar.Epoch, f func(place) error) error {
	g.mu.Lock()
	chunks := slices.SortedFunc(maps.Keys(g.doubtful), place.compare)
	g.mu.Unlock()
	keys, known, err := g.Old.Changes(g.id, after, math.MaxInt)
	for _, k := range keys {
		chunks = append(chunks, place{k.Layer, uint64(k.Index)})
	}
	for i := 0; i < len(chunks) && err == nil; i++ {
		err = f(chunks[i])
	}
	// A downward merge labels its copies with the current epoch, although a replica can be in sync without them.
	for _, id := range g.stacks.ids {
		if l := g.old.Layer(id); l.Tombstone && l.Parent != 0 && err == nil {
			err = g.eachName(place{id, 0}, place{id, noChunk}, func(c place) error { return errors.Join(f(c), f(place{l.Parent, c.index})) })
		}
	}
	if err != nil || known {
		return err
	}
	// The store changes neither the header nor the records of a file that it has adopted.
	return g.eachName(place{}, end, func(c place) error {
		if after == 0 {
			return f(c)
		}
		old, err := g.Old.Chunk(g.key(c))
		if err == nil && (old == nil || old.Damaged || old.Changed == 0 || old.Changed > after) {
			return f(c)
		}
		return err
	})
}
