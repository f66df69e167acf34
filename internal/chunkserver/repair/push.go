package repair

import (
	"bytes"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file overwrites blocks on an in-sync replica. That replica may have made a step of an upward merge
// that the primary has not made. It then has the lower blocks only in its upper chunk, and a hole
// there would destroy them (I-11).

// Content is a range of a chunk, with the blocks of the layer below in place of its holes.
type Content struct {
	*wire.Blocks
	// unresolved marks the holes that remain because the lower block is unresolved. It may be nil.
	unresolved []bool
	// upper is the range without the lower blocks. It is nil if these were not read.
	upper *wire.Blocks
}

// ReadContent is Read for PushContent. It repairs the lower blocks too.
func (r *Repairer) ReadContent(ctx context.Context, k chunkstore.Key, at chunkstore.Region) (Content, error) {
	own, err := r.Read(ctx, k, at)
	below, layered := r.below(k)
	if err != nil || !layered || !slices.ContainsFunc(r.Peers, func(p Peer) bool { return p.inSync() }) ||
		!slices.ContainsFunc(own.List, func(b wire.Block) bool { return b.State == chunkstore.Absent }) {
		return Content{Blocks: own}, err
	}
	salvage := r.Salvage
	r.Salvage = false // the administrator has accepted a loss only in k
	lower, err := r.Read(ctx, below, at)
	if r.Salvage = salvage; ashlar.KindOf(err) == ashlar.Corrupt { // no replica has its header
		lower, err = r.Store.Inspect(below, at.Off, at.Len)
	}
	if err != nil {
		return Content{}, err
	}
	own.List = own.List[:min(len(own.List), len(lower.List))] // only a chunk that exists limits the range
	upper := *own
	upper.List = slices.Clone(own.List)
	c := Content{own, make([]bool, len(own.List)), &upper}
	for i := range own.List {
		if lower.List[i].State == chunkstore.Lost {
			c.unresolved[i], lower.List[i] = own.List[i].State == chunkstore.Absent, wire.Block{}
		}
	}
	if len(own.List) > 0 {
		underlay(own, lower, nil)
	}
	return c, nil
}

// push overwrites at most ashlar.IOMax bytes of a chunk on an in-sync replica.
func (r *Repairer) push(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, at chunkstore.Region) error {
	c, err := r.ReadContent(ctx, k, at)
	if err != nil {
		return err
	}
	r.restoreHoles(ctx, k, disk, c)
	return r.PushContent(ctx, k, disk, c)
}

// restoreHoles removes from c the lower blocks that a replica still has in its lower chunk. The holes
// remain here, so copies of these blocks would make the replicas differ. Without an answer, c stays complete.
func (r *Repairer) restoreHoles(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, c Content) {
	hasLowerBlocks := func() bool {
		return !slices.EqualFunc(c.List, c.upper.List, func(a, b wire.Block) bool { return a.State == b.State })
	}
	if c.upper == nil || !hasLowerBlocks() {
		return
	}
	below, _ := r.below(k)
	theirs := r.read(ctx, r.peer(disk), below, chunkstore.Region{Off: c.Off, Len: uint32(len(c.List)) * block}, 0)
	if theirs == nil {
		return
	}
	for i := range min(len(c.List), len(theirs.List)) {
		if c.upper.List[i].State == chunkstore.Absent && sameVersion(&c.List[i], &theirs.List[i]) {
			c.List[i] = c.upper.List[i]
		}
	}
	if !hasLowerBlocks() {
		c.End = c.upper.End
	}
}

// sameVersion reports whether b has the content of a valid block, or has a record that proves that content.
func sameVersion(valid, b *wire.Block) bool {
	if b.State == chunkstore.Lost {
		return valid.State == chunkstore.Data && b.Is(wire.BlockKnown) && b.Keep == 0 && b.Hash != 0 && chunkstore.Matches(b.Fingerprint, valid.Data)
	}
	return b.State == valid.State && (b.State != chunkstore.Data || bytes.Equal(b.Data, valid.Data))
}

// PushContent overwrites a range on an in-sync replica. If neither the chunk nor its lower chunk exists
// here, the chunk is emptied there. It may run for several replicas at once.
func (r *Repairer) PushContent(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, c Content) error {
	call := func(m wire.Message) error { return r.Cluster.Call(ctx, disk, m, nil) }
	kept, err := r.blocksToKeep(ctx, k, disk, c)
	switch {
	case err != nil || c.ChunkSize == 0 && slices.Contains(kept, true):
		return err
	case c.ChunkSize == 0:
		return call(&wire.Copy{Disk: disk, Group: k.Group, Epoch: r.Epoch, Layer: k.Layer, Chunk: k.Index, ChunkSize: ashlar.ChunkSizeMin, Replace: true})
	}
	for _, run := range where(c.Off, len(c.List), func(i int) bool { return kept == nil || !kept[i] }) {
		m := &wire.StoreBlocks{Attempt: wire.Attempt{Disk: disk, Group: k.Group, Epoch: r.Epoch}, Chunk: name(k), Blocks: *part(c.Blocks, run)}
		if err := Send(m, call); err != nil {
			return err
		}
	}
	return nil
}

// blocksToKeep marks the blocks of which a replica may have the last copy (I-16). An interrupted write
// is still undone where the replica has its own lower block (I-4).
func (r *Repairer) blocksToKeep(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, c Content) ([]bool, error) {
	if !r.Settling || !slices.Contains(c.unresolved, true) {
		return c.unresolved, nil
	}
	below, _ := r.below(k)
	var theirs wire.ChunkSumsReply
	switch err := r.Cluster.Call(ctx, disk, &wire.ChunkSums{Disk: disk, Group: k.Group, Epoch: r.Epoch, Layer: below.Layer, Chunk: k.Index}, &theirs); {
	case theirs.Header, ashlar.KindOf(err) == ashlar.Corrupt: // it still has the lower chunk, with unusable records (I-17)
		return nil, nil
	case err != nil:
		return nil, err
	}
	kept := slices.Clone(c.unresolved)
	for i := range kept {
		if b := int(c.Off/block) + i; b < len(theirs.States) && theirs.States[b] != chunkstore.Absent {
			kept[i] = false
		}
	}
	return kept, nil
}

// Rewrite copies ranges of a chunk to the other in-sync replicas, which labels them with the present epoch.
// The caller keeps writes out.
func (r *Repairer) Rewrite(ctx context.Context, k chunkstore.Key, ranges []chunkstore.Region) error {
	peers := slices.DeleteFunc(slices.Clone(r.Peers), func(p Peer) bool { return !p.inSync() })
	if len(peers) == 0 {
		return nil
	}
	for at := range pieces(ranges) {
		c, err := r.ReadContent(ctx, k, at)
		if err != nil || c.ChunkSize == 0 {
			return err
		}
		for _, p := range peers {
			if err := r.PushContent(ctx, k, p.Disk, c); err != nil {
				return err
			}
		}
		if err := r.Store.Store(k, c.Blocks, false, r.Epoch); err != nil { // the others may have got lower blocks too
			return err
		}
	}
	return nil
}
