package chunkserver

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// copyCold is the part of copyRange for a chunk with a stripe. It sends the cold blocks as references.
func (c *chunkCopier) copyCold(k chunkstore.Key, off, n, done uint32) (refused bool, err error) {
	for end := off + n; off < end; off += ashlar.IOMax {
		at, reached := chunkstore.Region{Off: off, Len: min(end-off, ashlar.IOMax)}, done
		if off+at.Len < end { // only the last message completes the unit
			reached = min(done, c.copied)
		}
		blocks, ref, err := chunkstore.InspectCold(c.t.d.store, k, at.Off, at.Len)
		if err != nil {
			return false, err
		}
		if blocks != nil {
			m := &wire.StoreColdBlocks{Ref: ref}
			m.Attempt, m.Chunk, m.Done, m.Blocks = c.attempt(), wire.ChunkKey{Layer: k.Layer, Index: k.Index}, reached, *blocks
			if err = c.call(m, nil); err != nil && !errors.Is(err, ashlar.Conflict) {
				return errors.Is(err, ashlar.Corrupt), err
			}
			for _, b := range blocks.List {
				c.sent(m.Chunk, len(b.Data))
			}
		}
		if blocks == nil || err != nil { // the member gets the bytes if its chunk needs another stripe
			if refused, err = c.copyData(k, at.Off, at.Len, reached); err != nil {
				return refused, err
			}
		}
	}
	return false, nil
}
