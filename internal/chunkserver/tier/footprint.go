package tier

import (
	"cmp"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// footprintsPerReply is the number of footprints after which a reply takes no further layer.
	footprintsPerReply = 8192
	// replacedSample is how many chunks are compared to estimate the part of a layer that its child has replaced.
	replacedSample = 16
)

// MeasureFootprints answers a wire.MeasureFootprints from a replica's catalog. It begins no further layer once late returns true.
func MeasureFootprints(ctx context.Context, store *chunkstore.Disk, m *wire.MeasureFootprints, late func() bool) (*wire.Footprints, error) {
	reply, n := new(wire.Footprints), 0
	for _, l := range m.Layers {
		list, err := footprintsOf(store, m.Group, l.Layer)
		if err == nil && l.Survivor != 0 && len(list) > 0 {
			err = keepReplaced(ctx, store, m.Group, l, list)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		reply.Layers = append(reply.Layers, list)
		if n += len(list); n >= footprintsPerReply || late() {
			break
		}
	}
	return reply, nil
}

func footprintsOf(store *chunkstore.Disk, g ashlar.PGID, layer ashlar.LayerID) (list []wire.Footprint, _ error) {
	add := func(set wire.ShardSetID, bytes uint64) {
		i := slices.IndexFunc(list, func(f wire.Footprint) bool { return f.Set == set })
		if i < 0 {
			i, list = len(list), append(list, wire.Footprint{Set: set})
		}
		list[i].Bytes += bytes
		list[i].Files++
	}
	// Most layers have one chunk, so the pages begin small.
	for from, limit := (wire.ChunkKey{Layer: layer}), 2; ; limit = min(4*limit, wire.ChunkStripesMax) {
		page, err := chunkstore.ListUsage(store, g, from, limit)
		if err != nil {
			return nil, err
		}
		for i := range page {
			u := &page[i]
			switch {
			case u.Chunk.Layer != layer:
				return list, nil
			case u.Stripe.IsZero():
				add(0, max(u.Bytes, wire.SmallFileSpace))
			default:
				hot := u.Bytes - coldBytes(u)
				add(0, hot-min(hot, ashlar.BlockSize)) // any encoded chunk may keep its last block
				add(u.Stripe.Set, uint64(u.Stripe.ShardSize))
			}
			from.Index = u.Chunk.Index + 1
		}
		if len(page) < limit || from.Index == 0 {
			return list, nil
		}
	}
}

// keepReplaced reduces the footprints of a layer to the part that its surviving child has replaced.
func keepReplaced(ctx context.Context, store *chunkstore.Disk, g ashlar.PGID, l wire.DeletedLayer, list []wire.Footprint) error {
	chain := []wire.MeasuredLayer{{Layer: l.Survivor}, {Layer: l.Layer, Span: 1, Sample: replacedSample}}
	spaces, err := chunkstore.MeasureSpace(ctx, store, g, chain, 0)
	if err != nil {
		return err
	}
	part := float64(spaces.List[1].Replaced) / float64(max(1, spaces.List[1].Stored))
	for i := range list {
		list[i].Bytes, list[i].Files = uint64(part*float64(list[i].Bytes)), uint64(part*float64(list[i].Files))
	}
	return nil
}
