package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var errNeedsRepair = errors.New("damaged blocks must be repaired first, and the disk is full; free some space on that disk")

// ReadUnrepaired reads whole blocks through all layers. For a damaged block it returns the content that
// a repair would store, so it works on a full disk (I-16). The caller must be the primary, and must keep writes and merges out.
func (r *Repairer) ReadUnrepaired(ctx context.Context, k chunkstore.Key, off uint32, dst []byte) error {
	below, layered := r.below(k)
	own, err := r.Store.Inspect(k, off, uint32(len(dst)))
	if err != nil {
		return err
	}
	for _, run := range chunkstore.LostIn(own) {
		s := r.newSearch(k, part(own, run))
		if err := s.run(ctx); err != nil {
			return err
		}
		for i := range s.choices {
			if !s.repeatable(i) {
				return cmp.Or(r.unanswered(k), error(ashlar.E("read", ashlar.NoSpace, k.String(), errNeedsRepair)))
			}
		}
		copy(own.List[(run.Off-off)/block:], s.result().List)
	}
	clear(dst)
	for i, b := range own.List {
		if b.State == chunkstore.Data {
			copy(dst[i*block:], b.Data)
		}
	}
	for _, hole := range where(off, len(own.List), func(i int) bool { return layered && own.List[i].State == chunkstore.Absent }) {
		if err := r.ReadUnrepaired(ctx, below, hole.Off, dst[hole.Off-off:][:hole.Len]); err != nil {
			return err
		}
	}
	return nil
}

// repeatable reports whether a later repair would make the same choice for a block. A power loss can leave
// several valid versions, and a client may see one of them only after it was stored (I-8).
func (s *search) repeatable(i int) bool {
	e, chosen := &s.evidence[i], &s.choices[i]
	if chosen.Verdict != Restored {
		return false
	}
	var source Copy
	if chosen.Source >= 0 {
		source = e.Copies[chosen.Source]
	}
	if source.InSync || !source.Is(wire.BlockSuspect) && !e.Own.Is(wire.BlockTorn) && !s.r.Store.IsSuspect(s.key) {
		return true
	}
	if s.own.ChunkSize == 0 {
		if _, _, err := s.r.Store.Sums(s.key); !chunkstore.FileGone(err) { // the damaged header may hide another version
			return false
		}
	}
	return s.r.absent() == nil && !slices.ContainsFunc(e.Copies, func(c Copy) bool {
		differs := c.State != chosen.State || c.State == chunkstore.Data && !bytes.Equal(truncated(c.Data, e.Own.Keep), chosen.Data)
		return c.State != chunkstore.Lost && differs && e.overrules(&c)
	})
}
