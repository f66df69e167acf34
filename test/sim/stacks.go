package sim

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkStacks fails if an in-sync replica still has the record of a deleted layer. Such a record shows
// when the layer below it has been merged into another one. An inexact restore cannot know of the
// deletion, and may give the layer to a file in lost+found.
func (c *Cluster) checkStacks(d *chunkstore.Disk, groups map[ashlar.PGID]bool) error {
	recovered := func(l ashlar.LayerID) bool { return slices.Contains(c.recoveredLayers, l) }
	for _, rec := range d.Groups() {
		g := rec.Config.ID
		for _, e := range d.Stacks(g) {
			if groups[g] && e.Parent != 0 && d.Generation(g, e.Parent) == wire.GenerationMerged && !slices.ContainsFunc(d.Over(g, e.Layer), recovered) {
				return fmt.Errorf("pg %d has the record of layer %d, which lies over the merged layer %d", g, e.Layer, e.Parent)
			}
		}
	}
	return nil
}
