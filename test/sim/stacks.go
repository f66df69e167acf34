package sim

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkStacks fails if an in-sync replica still has the record of a deleted layer. Such a record shows
// when the layer below it has been merged into another one.
func checkStacks(d *chunkstore.Disk, groups map[ashlar.PGID]bool) error {
	for _, rec := range d.Groups() {
		g := rec.Config.ID
		for _, e := range d.Stacks(g) {
			if groups[g] && e.Parent != 0 && d.Generation(g, e.Parent) == wire.GenerationMerged {
				return fmt.Errorf("pg %d has the record of layer %d, which lies over the merged layer %d", g, e.Layer, e.Parent)
			}
		}
	}
	return nil
}
