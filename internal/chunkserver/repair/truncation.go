package repair

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file identifies a copy that differs from the lost content by a truncation (I-16). Each proof starts
// from a digest or fingerprint of the damaged replica, so an unrelated truncation proves nothing (I-15).

// proveByTruncations adds Proven copies for the blocks that are still unresolved.
func (s *search) proveByTruncations(ctx context.Context) {
	if s.choose() {
		return
	}
	digests := slices.DeleteFunc(s.r.Store.ContentDigests(s.key), func(d chunkstore.ContentDigest) bool { return s.describedBy(d) == nil })
	offered := slices.ContainsFunc(s.r.Peers, func(p Peer) bool { return p.Replaced })
	if len(digests) == 0 && !offered && !slices.ContainsFunc(s.own.List, func(b wire.Block) bool { return b.Keep != 0 }) {
		return
	}
	for _, t := range s.r.truncations(ctx, s.key) {
		for _, d := range digests {
			if kept, ok := d.KeptBy(t); ok {
				s.addProven(s.describedBy(d), s.r.findKept(ctx, s.key, kept, t))
			} else if d.IsCutBy(t) {
				s.addProven(s.describedBy(d), s.findUntruncated(ctx, d, t.Len))
			}
		}
		if i := int(t.Len/block) - int(s.own.Off/block); i >= 0 && i < len(s.evidence) {
			s.evidence[i].markTruncated(t)
			if p := s.evidence[i].truncatedBy(t); p != nil {
				s.addProven([]int{i}, &wire.Blocks{Off: t.Len / block * block, List: []wire.Block{{State: chunkstore.Data, Data: p}}})
			}
		}
	}
}

// truncations returns the different truncations of a chunk that the replicas have recorded.
func (r *Repairer) truncations(ctx context.Context, k chunkstore.Key) []wire.Truncation {
	all := []wire.Truncation{r.Store.LastTruncation(k)}
	for _, p := range r.Peers {
		var t wire.Truncation
		if r.ask(ctx, p, &wire.ReadTruncation{ReadBlocks: *r.request(p, k, chunkstore.Region{})}, &t) == nil && !slices.Contains(all, t) {
			all = append(all, t)
		}
	}
	return slices.DeleteFunc(all, func(t wire.Truncation) bool { return t.Len == 0 })
}

// findKept returns the whole blocks that a truncation has kept, followed by the former record of the next
// block. It returns nil if no replica has them.
func (r *Repairer) findKept(ctx context.Context, k chunkstore.Key, kept chunkstore.ContentDigest, t wire.Truncation) *wire.Blocks {
	content := r.findContent(ctx, k, kept)
	if content == nil || len(content.List) != int(kept.Len/block) {
		return content
	}
	edge := wire.Block{State: t.State}
	if t.State == chunkstore.Data {
		edge = wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown, Fingerprint: t.Before}
	}
	content.List = append(content.List, edge)
	return content
}

// findUntruncated truncates each other replica's blocks to n bytes of the chunk. It returns the result that
// matches a digest, or nil.
func (s *search) findUntruncated(ctx context.Context, d chunkstore.ContentDigest, n uint32) *wire.Blocks {
	if n >= s.own.ChunkSize {
		return nil
	}
	kept := (n - d.Off + block - 1) / block
	for _, p := range s.r.Peers {
		theirs := readAll(chunkstore.Region{Off: d.Off, Len: kept * block}, func(at chunkstore.Region) *wire.Blocks { return s.r.read(ctx, p, s.key, at, 0) })
		list := make([]wire.Block, min(d.Len, s.own.ChunkSize-d.Off)/block)
		copy(list, theirs.List)
		if edge := &list[kept-1]; n%block != 0 {
			if edge.State == chunkstore.Absent {
				edge.Data = s.lowerBlock(n / block * block)
			}
			if edge.State != chunkstore.Zero && len(edge.Data) > 0 {
				*edge, theirs.End = wire.Block{State: chunkstore.Data, Data: truncated(edge.Data, uint16(n%block))}, n
			}
		}
		for _, rest := range []chunkstore.State{chunkstore.Absent, chunkstore.Zero} { // zeros cover a lower layer
			for i := int(kept); i < len(list); i++ {
				list[i] = wire.Block{State: rest}
			}
			if d.Matches(list) {
				return &wire.Blocks{Off: d.Off, End: theirs.End, List: list}
			}
		}
	}
	return nil
}

// undoTruncation returns guesses of own before a truncation, which a digest must confirm. The removed blocks
// come from another replica. The last kept block is unchanged, or is that replica's, or is as recorded in t.
func undoTruncation(own, theirs *wire.Blocks, t wire.Truncation) []*wire.Blocks {
	last := len(own.List) - 1
	for last >= 0 && (own.List[last].State == chunkstore.Absent || own.List[last].State == chunkstore.Zero) {
		last--
	}
	if last < 0 || last >= len(theirs.List) {
		return nil
	}
	withLast := func(b wire.Block) *wire.Blocks {
		guess := withZerosOf(own, theirs)
		copy(guess.List[last:], theirs.List[last:])
		guess.List[last] = b
		return guess
	}
	guesses := []*wire.Blocks{withLast(own.List[last]), withLast(theirs.List[last])}
	if t.State == chunkstore.Lost {
		guesses = append(guesses, withLast(wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown, Fingerprint: t.Before}))
	}
	return guesses
}

// lowerBlock returns the bytes that the lower layer shows at an offset, or nil.
func (s *search) lowerBlock(off uint32) []byte {
	if !s.evidence[0].Layered {
		return nil
	}
	stack, _ := s.r.Store.Stacked(s.key.Group, s.key.Layer)
	p := make([]byte, block)
	if _, _, err := s.r.Store.Read(inLayer(s.key, stack.Parent), off, block, p); err != nil {
		return nil
	}
	return p
}

// markTruncated marks the copies that a truncation has made from this block's content. A block without a
// fingerprint may have had any content.
func (e *Evidence) markTruncated(t wire.Truncation) {
	if !unknown(e.Own) && e.Own.Sum != t.Before.Sum {
		return
	}
	for i := range e.Copies {
		if c := &e.Copies[i]; chunkstore.Matches(t.After, c.Data) {
			c.Truncated = true
		}
	}
}

// truncatedBy returns the result of a truncation that ended in this block, or nil. The lost content must be
// its input or its result, and must have been truncated at least as far since.
func (e *Evidence) truncatedBy(t wire.Truncation) []byte {
	keep := uint16(t.Len % block)
	if e.Own.Keep == 0 || e.Own.Keep > keep || t.After.Hash == 0 || e.Own.Is(wire.BlockTorn) && !e.Primary {
		return nil
	}
	related := func(c Copy) bool {
		if c.Proven && lacksHash(c.Block) { // as for any copy in the same layer
			return c.Sum != chunkstore.SelfChecked && t.State == chunkstore.Data && c.Sum == t.Before.Sum
		}
		return c.Proven && c.Is(wire.BlockKnown) && (c.Fingerprint == t.Before || c.Fingerprint == t.After)
	}
	copies := append(slices.Clip(e.Copies), Copy{Block: e.Own, Proven: true})
	if !slices.ContainsFunc(copies, related) {
		return nil
	}
	for _, c := range copies {
		if p := truncated(c.Data, keep); chunkstore.Matches(t.After, p) {
			return p
		}
	}
	return nil
}
