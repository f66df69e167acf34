package tier

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ListColdLayers answers a wire.ListColdLayers from a replica's catalog.
func ListColdLayers(store *chunkstore.Disk, m *wire.ListColdLayers) (*wire.ColdLayers, error) {
	page, last := new(wire.ColdLayers), m.After
	for u, err := range chunksFrom(store, m.Group, wire.ChunkKey{Layer: m.After}) {
		if err != nil {
			return nil, err
		}
		if _, found := slices.BinarySearch(m.Sets, u.Stripe.Set); !found || u.ColdBlocks == 0 || u.Chunk.Layer == last {
			continue
		}
		if page.More = len(page.Layers) == wire.ColdLayersMax; page.More {
			break
		}
		last = u.Chunk.Layer
		page.Layers = append(page.Layers, last)
	}
	return page, nil
}
