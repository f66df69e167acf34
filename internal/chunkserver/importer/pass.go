package importer

import (
	"maps"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
)

// This file has the background work.

// stepSize bounds the chunks of a step, and its layers without chunks.
const stepSize = 32

// purge removes some files of the chunks that were deleted before their import. It returns false if there are none.
func (g *group) purge() (worked bool, err error) {
	err = g.locked(func() error {
		if worked = len(g.unpurged) > 0; !worked {
			return nil
		}
		from := g.unpurged[0]
		chunks, err := g.names(from, place{from.layer, noChunk}, stepSize)
		if err == nil {
			err = g.removeDeleted(chunks)
		}
		switch {
		case err != nil:
		case len(chunks) < stepSize:
			g.unpurged = g.unpurged[1:]
		default:
			g.unpurged[0] = chunks[stepSize-1].next()
		}
		return err
	})
	return worked, err
}

// removeDeleted durably removes the files of those chunks that were deleted before their import. g.mu must be held.
func (g *group) removeDeleted(chunks []place) error {
	if chunks = slices.DeleteFunc(slices.Clone(chunks), func(c place) bool { return !g.isDeleted(c) }); len(chunks) == 0 {
		return nil
	}
	// A power loss must not undo the deletion.
	err := g.disk.Sync()
	name := func(c place) string { return path.Join(g.Dir, g.key(c).Name()) }
	for i, c := range chunks {
		if err == nil {
			err = ignoreMissing(g.FS.Remove(name(c)))
		}
		if err == nil && (i == len(chunks)-1 || path.Dir(name(c)) != path.Dir(name(chunks[i+1]))) {
			err = g.syncParent(name(c))
		}
	}
	return err
}

// Import implements replica.OldDisk.
func (g *group) Import(id ashlar.LayerID) (more bool, err error) {
	from := place{id, noChunk}
	_ = g.locked(func() error {
		if id >= g.cursor.layer {
			from.index = g.early[id]
		}
		return nil
	})
	chunks, err := g.names(from, place{id, noChunk}, stepSize)
	for i := 0; i < len(chunks) && err == nil; i++ {
		err = g.needChunk(chunks[i])
	}
	if err != nil || len(chunks) == 0 {
		return false, err
	}
	return true, g.locked(func() error {
		g.early[id] = max(g.early[id], chunks[len(chunks)-1].next().index)
		return nil
	})
}

// advance imports the next layers and chunks, and moves the cursor past them. It returns false if the import is complete.
func (g *group) advance() (worked bool, err error) {
	var from place
	if err := g.locked(func() error { from, worked = g.cursor, true; return nil }); !worked {
		return false, err
	}
	to := end
	first, _ := slices.BinarySearch(g.stacks.ids, from.layer)
	layers := g.stacks.ids[first:]
	if len(layers) > stepSize {
		to = place{layer: layers[stepSize]}
	}
	chunks, err := g.names(from, to, stepSize)
	if len(chunks) == stepSize {
		to = chunks[stepSize-1].next()
	}
	for i := 0; i < len(layers) && layers[i] < to.layer && err == nil; i++ {
		err = g.needLayer(layers[i])
	}
	for i := 0; i < len(chunks) && err == nil; i++ {
		err = g.needChunk(chunks[i])
	}
	if err != nil {
		return true, err
	}
	return true, g.locked(func() error {
		if err := g.removeDeleted(chunks); err != nil || to.compare(g.cursor) <= 0 {
			return err
		}
		return g.moveCursor(to, chunks, layers)
	})
}

// moveCursor moves the cursor past some chunks and layers, and deletes their values. The last move deletes all
// that remain, which belong to absent chunks. g.mu must be held.
func (g *group) moveCursor(to place, chunks []place, recorded []ashlar.LayerID) error {
	values := []replica.Value{cursorValue(to)}
	layers := append([]ashlar.LayerID{g.cursor.layer}, recorded[:min(len(recorded), stepSize)]...)
	if to == end {
		chunks = slices.SortedFunc(maps.Keys(g.chunks), place.compare)
		layers = slices.Sorted(maps.Keys(g.layers))
	}
	for _, c := range chunks {
		values, layers = append(values, removed(chunkValue(c))), append(layers, c.layer)
	}
	slices.Sort(layers)
	for _, id := range slices.Compact(layers) {
		if id < to.layer {
			values = append(values, removed(layerValue(id, 0)))
		}
	}
	for part := range slices.Chunk(values, 2*stepSize) {
		if err := g.commit(replica.Edit{Values: part}, nil); err != nil {
			return err
		}
	}
	g.done.Store(to == end)
	return nil
}
