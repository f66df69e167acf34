package repair

import (
	"bytes"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// proveByDigests adds a Proven copy for the blocks whose content matches a digest of this replica.
func (s *search) proveByDigests(ctx context.Context) {
	for _, d := range s.r.Store.ContentDigests(s.key) {
		if waiting := s.describedBy(d); slices.ContainsFunc(waiting, s.hasRemains) {
			s.addProven(waiting, s.r.findContent(ctx, s.key, d))
		}
	}
}

// proveByLowerCopy adds a Proven copy for the blocks that a downward merge has copied to the lower chunk of any
// replica. The merge would otherwise repeat that copy with the damaged blocks (I-16).
func (s *search) proveByLowerCopy(ctx context.Context) {
	below, layered := s.r.below(s.key)
	if !layered || s.choose() {
		return
	}
	digests := chunkstore.DigestsOfCopy(s.r.Store, s.key)
	mapped := digests != nil
	if !mapped {
		digests = s.r.Store.ContentDigests(s.key)
	}
	for _, d := range digests {
		waiting := s.describedBy(d)
		if len(waiting) == 0 {
			continue
		}
		var content *wire.Blocks
		if mapped {
			content = s.r.findContent(ctx, below, d)
		}
		if content == nil {
			content = s.findCopied(ctx, below, d, mapped)
		}
		for i := 0; content != nil && i < len(content.List); i++ {
			if d.Ignores(i) {
				content.List[i] = wire.Block{State: chunkstore.Absent}
			}
		}
		s.addProven(waiting, content)
	}
}

// findCopied returns blocks that match a digest, or nil. It replaces the blocks without a fingerprint by
// each replica's lower blocks, one region after another, because a copy can end after any region.
// Without a block map, it tries the blocks that have bytes. A wrong guess matches no digest (I-15).
func (s *search) findCopied(ctx context.Context, below chunkstore.Key, d chunkstore.ContentDigest, mapped bool) *wire.Blocks {
	r := s.r
	own := r.inspectAll(s.key, d.Region)
	replaceable := func(b wire.Block) bool { return unknown(b) && (mapped || hasBytes(&b)) }
	if !slices.ContainsFunc(own.List, replaceable) {
		return nil
	}
	try := func(lower *wire.Blocks) *wire.Blocks {
		list, end, changed := slices.Clone(own.List), own.End, false
		for i := range min(len(list), len(lower.List)) {
			next := d.Off + uint32(i+1)*block
			if replaceable(list[i]) && !d.Ignores(i) {
				list[i], end, changed = lower.List[i], max(end, min(lower.End, next)), true
			}
			if changed && next%ashlar.RegionSize == 0 {
				mixed := &wire.Blocks{Off: d.Off, End: end, List: slices.Clone(list)}
				if changed = false; rebuildRecords(mixed, d) {
					return mixed
				}
			}
		}
		return nil
	}
	found := try(r.inspectAll(below, d.Region))
	for _, p := range r.Peers {
		if found == nil {
			found = try(readAll(d.Region, func(at chunkstore.Region) *wire.Blocks { return r.read(ctx, p, below, at, 0) }))
		}
	}
	return found
}

// addProven adds a Proven copy for some blocks, unless content is nil.
func (s *search) addProven(blocks []int, content *wire.Blocks) {
	if content == nil {
		return
	}
	s.add(Peer{}, SameLayer, &wire.Blocks{End: content.End})
	for _, i := range blocks {
		if at := int(s.own.Off/block) + i - int(content.Off/block); at < len(content.List) {
			s.evidence[i].Copies[len(s.sources)-1] = Copy{Block: content.List[at], Proven: true}
		}
	}
}

// keepFingerprints gives the unresolved blocks their proven fingerprints, and reports whether there were any.
// A resynchronization copies a fingerprint, but not the digest that has proved it (I-16).
func (s *search) keepFingerprints() (found bool) {
	for i := range s.evidence {
		e := &s.evidence[i]
		if f, ok := e.unstoredFingerprint(); ok && s.choices[i].Verdict == Unresolved {
			e.Own.Fingerprint, e.Own.Flags, found = f, e.Own.Flags&^wire.BlockBadRecord|wire.BlockKnown, true
		}
	}
	return found
}

// unstoredFingerprint returns the block's proven fingerprint if no in-sync replica has it in a record.
// A digest does not describe an unfinished write, so a block with such a write gets none.
func (e *Evidence) unstoredFingerprint() (f wire.Fingerprint, ok bool) {
	i := slices.IndexFunc(e.Copies, func(c Copy) bool { return c.Proven && c.Is(wire.BlockKnown) })
	if i < 0 || !unknown(e.Own) || e.Own.Keep != 0 || e.Own.Is(wire.BlockTorn|wire.BlockInFlight) {
		return f, false
	}
	f = e.Copies[i].Fingerprint
	return f, !slices.ContainsFunc(e.Copies, func(c Copy) bool { return c.InSync && c.Place == SameLayer && c.Fingerprint == f })
}

// describedBy returns the unresolved blocks of a digest that have no complete fingerprint.
func (s *search) describedBy(d chunkstore.ContentDigest) (out []int) {
	for i, e := range s.evidence {
		if s.describes(d, i) && s.choices[i].Verdict == Unresolved && (unknown(e.Own) || lacksHash(e.Own)) {
			out = append(out, i)
		}
	}
	return out
}

// describes reports whether a digest covers the current content of block i.
func (s *search) describes(d chunkstore.ContentDigest, i int) bool {
	at := s.own.Off + uint32(i)*block
	return at >= d.Off && at < d.Off+d.Len && d.Describes(&s.evidence[i].Own)
}

// hasRemains reports whether a block has bytes or a copy, or a lower layer that a merge may have taken it from.
func (s *search) hasRemains(i int) bool {
	e := &s.evidence[i]
	return e.Layered || len(e.Own.Data) > 0 || slices.ContainsFunc(e.Copies, func(c Copy) bool { return !unknown(c.Block) || len(c.Data) > 0 })
}

// findContent returns blocks that match a digest, or nil. For the blocks
// without a fingerprint, it tries those of each other replica, and then the
// bytes under any replica's lost records, and then the layers that another replica has not merged.
func (r *Repairer) findContent(ctx context.Context, k chunkstore.Key, d chunkstore.ContentDigest) *wire.Blocks {
	own := r.inspectAll(k, d.Region)
	candidates := []*wire.Blocks{own}
	for _, p := range r.Peers {
		theirs := readAll(d.Region, func(at chunkstore.Region) *wire.Blocks { return r.read(ctx, p, k, at, 0) })
		if d.Matches(theirs.List) { // blocks may have been written here since
			return withHoles(theirs, d)
		}
		candidates = append(candidates, undoTruncation(own, theirs, r.Store.LastTruncation(k))...)
		for i, b := range own.List[:min(len(own.List), len(theirs.List))] {
			if !unknown(b) {
				theirs.List[i] = b
			}
		}
		if d.Matches(theirs.List) {
			return withHoles(theirs, d)
		}
		candidates = append(candidates, theirs, withZerosOf(own, theirs))
		candidates = append(candidates, withOneBlockOf(own, theirs)...)
	}
	for _, blocks := range candidates {
		if rebuildRecords(blocks, d) {
			return withHoles(blocks, d)
		}
	}
	return r.findUnmerged(ctx, k, d)
}

// withZerosOf returns own with another replica's records for the blocks that are zeros on both. A digest
// tells written zeros from holes, but the bytes under a lost record do not.
func withZerosOf(own, theirs *wire.Blocks) *wire.Blocks {
	list := slices.Clone(own.List)
	for i, b := range theirs.List[:min(len(list), len(theirs.List))] {
		if unknown(list[i]) && !hasBytes(&list[i]) && !hasBytes(&b) {
			list[i] = b
		}
	}
	return &wire.Blocks{Off: own.Off, End: max(own.End, theirs.End), List: list}
}

// substitutionsMax bounds the results of withOneBlockOf. Each costs the checksums of up to 2 MiB.
const substitutionsMax = 16

// withOneBlockOf returns guesses of own with one block from a replica that has missed some writes. A bad sector
// under a lost record looks like another such write, unless it is unreadable.
func withOneBlockOf(own, theirs *wire.Blocks) (guesses []*wire.Blocks) {
	unreadable := slices.ContainsFunc(own.List, func(b wire.Block) bool { return unknown(b) && b.ReadFailed() })
	for i, b := range theirs.List[:min(len(own.List), len(theirs.List))] {
		if o := &own.List[i]; unknown(*o) && o.ReadFailed() == unreadable && len(b.Data) > 0 && !bytes.Equal(o.Data, b.Data) && len(guesses) < substitutionsMax {
			guess := withZerosOf(own, theirs)
			guess.List[i] = b
			guesses = append(guesses, guess)
		}
	}
	return guesses
}

// withHoles extends blocks that match a digest to its whole range. The match proves that the rest is absent,
// even if the replica has not sent it.
func withHoles(blocks *wire.Blocks, d chunkstore.ContentDigest) *wire.Blocks {
	blocks.List = append(blocks.List, make([]wire.Block, max(0, int(d.Len/block)-len(blocks.List)))...)
	return blocks
}

// rebuildRecords derives the lost records of blocks from their bytes, and reports whether the result matches a digest.
func rebuildRecords(blocks *wire.Blocks, d chunkstore.ContentDigest) bool {
	stored := slices.Clone(blocks.List)
	for i, b := range stored {
		switch {
		case !unknown(b):
		case len(b.Data) == 0 || isZeros(b.Data):
			blocks.List[i] = wire.Block{State: chunkstore.Absent}
		default:
			blocks.List[i], blocks.End = wire.Block{State: chunkstore.Data, Data: b.Data}, max(blocks.End, d.Off+uint32(i+1)*block)
		}
	}
	if d.Matches(blocks.List) {
		return true
	}
	// A truncation over another layer leaves zero blocks behind the data.
	for i := len(stored) - 1; i >= 0 && (!unknown(stored[i]) || blocks.List[i].State == chunkstore.Absent); i-- {
		if unknown(stored[i]) {
			blocks.List[i].State = chunkstore.Zero
		}
	}
	return d.Matches(blocks.List)
}

// unknown reports whether a block is damaged and has no fingerprint.
func unknown(b wire.Block) bool { return b.State == chunkstore.Lost && !b.Is(wire.BlockKnown) }

// lacksHash reports whether a damaged block has only a CRC-32C, as releases before 0.12.0 stored it.
func lacksHash(b wire.Block) bool { return b.Is(wire.BlockKnown) && b.Hash == 0 }

// inspectAll is readAll for a chunk of this replica.
func (r *Repairer) inspectAll(k chunkstore.Key, all chunkstore.Region) *wire.Blocks {
	return readAll(all, func(at chunkstore.Region) *wire.Blocks {
		blocks, _ := r.Store.Inspect(k, at.Off, at.Len) // storing the result reports a failed disk
		return blocks
	})
}

// readAll reads a range in pieces, until the chunk ends or read returns nil.
func readAll(r chunkstore.Region, read func(chunkstore.Region) *wire.Blocks) *wire.Blocks {
	all := &wire.Blocks{Off: r.Off}
	for at := range pieces([]chunkstore.Region{r}) {
		piece := read(at)
		if piece == nil {
			break
		}
		all.List, all.End = append(all.List, piece.List...), max(all.End, piece.End)
		if at.Off+at.Len >= piece.ChunkSize {
			break
		}
	}
	return all
}
