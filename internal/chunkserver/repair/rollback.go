package repair

import (
	"bytes"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters do not recognize a disk that was restored from a recent snapshot. Such a disk lacks writes of
// its last in-sync epoch. So that epoch counts for less than a content digest of the damaged replica (I-15).

// unsettled are the flags of a block with a write that a digest may not describe.
const unsettled = wire.BlockSuspect | wire.BlockInFlight | wire.BlockTorn

// checkByDigests checks the copies that would replace the bytes under a damaged record only because of their
// epoch. They become Disputed if a digest proves other bytes, or if their replica contradicts it.
func (s *search) checkByDigests(ctx context.Context) {
	for _, d := range s.r.Store.ContentDigests(s.key) {
		for source := range s.sources {
			blocks := slices.DeleteFunc(s.describedBy(d), func(i int) bool {
				return !s.evidence[i].replacesByEpoch(&s.evidence[i].Copies[source])
			})
			if len(blocks) == 0 {
				continue
			}
			content := s.r.findContent(ctx, s.key, d)
			if content == nil && !s.contradicts(ctx, s.evidence[blocks[0]].Copies[source], d) {
				continue
			}
			blocks = slices.DeleteFunc(blocks, func(i int) bool { return s.confirms(content, i, source) })
			for _, i := range blocks {
				s.evidence[i].Copies[source].Disputed = true
			}
			s.addProven(blocks, content)
		}
	}
}

// replacesByEpoch reports whether only its epoch lets a copy replace different bytes under a damaged record.
func (e *Evidence) replacesByEpoch(c *Copy) bool {
	return e.Own.Is(wire.BlockBadRecord) && !e.Own.Is(unsettled) && hasBytes(&e.Own) &&
		!c.InSync && !c.Proven && !c.Ahead && !unknown(c.Block) && e.current(c) && !e.sameBytes(c)
}

// confirms reports whether proven content, which may be nil, equals a copy of a block.
func (s *search) confirms(content *wire.Blocks, i, source int) bool {
	if content == nil {
		return false
	}
	c, at := &s.evidence[i].Copies[source], int(s.own.Off/block)+i-int(content.Off/block)
	return at < len(content.List) && c.State == content.List[at].State && bytes.Equal(c.Data, content.List[at].Data)
}

// contradicts reports whether the replica of a copy fails to match a digest, although no damage, merge or
// unfinished write explains that. It is also true if the replica has stopped answering.
func (s *search) contradicts(ctx context.Context, c Copy, d chunkstore.ContentDigest) bool {
	r, k := s.r, s.key
	own := r.inspectAll(k, d.Region)
	theirs := readAll(d.Region, func(at chunkstore.Region) *wire.Blocks { return r.read(ctx, r.peer(c.Disk), k, at, 0) })
	if r.silent[c.Disk] != nil {
		return true
	}
	if d.Superseded() || s.evidence[0].Layered || r.Store.HasOver(k.Group, k.Layer) || len(theirs.List) != len(own.List) {
		return false
	}
	for i, b := range own.List {
		if unknown(b) && b.Keep == 0 && !b.Is(unsettled) {
			b = theirs.List[i]
		}
		if unknown(b) || lacksHash(b) || b.Keep != 0 || b.Is(unsettled) {
			return false
		}
		own.List[i] = b
	}
	return !d.Matches(own.List)
}
