package cleaner

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// fold moves extents into a layer's target from an adjacent part, and drops that part when it is empty.
// It moves no data. It reads about limit rows, and returns their number.
func (c *Cleaner) fold(b *batch.Batch, key index.LayerKey, limit int) int {
	l, err := c.disk.Index.Layer(key)
	if b.Check(err); l == nil || len(l.Parts) == 1 || !b.HasGroup(key.Group) {
		b.FinishFold(key)
		return 0
	}
	from := l.Target - 1
	if from < 0 {
		from = 1
	}
	source, target := l.Parts[from], l.Parts[l.Target]
	sources, end, err := c.disk.Index.ScanBlocks(nil, source, 0, extent.Endless, limit)
	b.Check(err)
	rows := len(sources)
	reached, err := c.disk.Index.Overlaps(target, extent.List(nil).AppendClipped(sources, 0, end), limit, func(run, old extent.List) {
		if rows += len(old); from < l.Target {
			b.Move(target, old, run.Over(old))
		} else {
			b.Move(target, old, old.Over(run))
		}
	})
	b.Check(err)
	end = min(end, reached)
	sources = sources.Overlapping(0, end)
	b.Move(source, sources, extent.List(nil).AppendClipped(sources, end, extent.Endless))
	if end == extent.Endless {
		rest := &index.Layer{Record: l.Record, Parts: slices.Delete(slices.Clone(l.Parts), from, from+1), Target: min(from, l.Target)}
		if b.SetLayer(key, rest); len(rest.Parts) == 1 {
			b.FinishFold(key)
		}
	}
	return rows
}
