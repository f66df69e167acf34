package chunkserver

import (
	"bytes"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// addLowerBlocks completes the blocks that were fetched to repair a chunk. This replica may have
// merged the lower chunk into it while the source has not. The source's absent blocks then stand
// for its lower blocks, and would read as zeros here.
func (t *seat) addLowerBlocks(ctx context.Context, from *source, k chunkstore.Key, c *wire.Copy, e ashlar.Epoch) error {
	stack, _ := t.d.store.Stacked(k.Group, k.Layer)
	if !t.mayBeHalfMerged(k) || k.Index >= stack.Hidden {
		return nil
	}
	lower := chunkstore.Key{Group: k.Group, Layer: stack.Parent, Index: k.Index}
	var failed error
	for _, m := range from.members {
		if !slices.Contains(c.States, chunkstore.Absent) {
			return nil
		}
		one := &source{members: []ashlar.DiskID{m}, since: from.since}
		err := t.fetch(ctx, one, lower, c.Off, uint32(len(c.States))*ashlar.BlockSize, e, func(rep *wire.FetchReply) error { return underlay(c, rep) })
		if err != nil && from.since == 0 { // a returning member may refuse because it is outdated
			failed = err
		}
	}
	return failed
}

// underlay replaces the absent blocks of a copy by those of a reply for the same range.
func underlay(c *wire.Copy, lower *wire.FetchReply) error {
	layers := []*wire.FetchReply{{States: c.States, Sums: c.Sums, Data: c.Data}, {States: lower.States, Sums: lower.Sums, Data: lower.Data}}
	for _, l := range layers {
		n := bytes.Count(l.States, []byte{chunkstore.Data})
		if len(l.States) != len(c.States) || len(l.Sums) != n || len(l.Data) != n*ashlar.BlockSize {
			return errNoCopy
		}
	}
	lowerEnd := lower.End
	if bytes.HasSuffix(c.States, []byte{chunkstore.Zero}) { // a truncation has cut off the rest of the lower data
		lowerEnd = min(lowerEnd, c.Off+uint32(bytes.LastIndexByte(c.States, chunkstore.Absent)+1)*ashlar.BlockSize)
	}
	c.States, c.Sums, c.Data, c.End = make([]byte, len(c.States)), nil, nil, max(c.End, lowerEnd)
	for i := range c.States {
		for _, l := range layers {
			shows := c.States[i] == chunkstore.Absent
			if shows {
				c.States[i] = l.States[i]
			}
			if l.States[i] != chunkstore.Data {
				continue
			}
			if shows {
				c.Sums, c.Data = append(c.Sums, l.Sums[0]), append(c.Data, l.Data[:ashlar.BlockSize]...)
			}
			l.Sums, l.Data = l.Sums[1:], l.Data[ashlar.BlockSize:]
		}
	}
	return nil
}
