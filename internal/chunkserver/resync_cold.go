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
			if err != nil {
				c.coldAsData += int(at.Len)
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

// releaseOnMember frees the cold blocks of a chunk on the member, if it has got them as data. Its disk may be much
// smaller than the group's encoded data.
func (c *chunkCopier) releaseOnMember(k chunkstore.Key) error {
	sent, name := c.coldAsData, wire.ChunkKey{Layer: k.Layer, Index: k.Index}
	if c.coldAsData = 0; sent == 0 {
		return nil
	}
	if err := c.t.d.spend(c.ctx, c.pool, sent); err != nil {
		return err
	}
	return c.withChunks([]wire.ChunkKey{name}, true, func() error {
		if source, err := chunkstore.OpenStripeSource(c.t.d.store, k); err == nil {
			defer source.Close()
			if to := source.Cold(); !to.Ref.ID.IsZero() { // an audit repeats this after a failure
				_ = c.call(&wire.ReleaseBlocks{Attempt: c.attempt(), Chunk: name, ColdBlocks: *to}, nil)
			}
		}
		return nil
	})
}
