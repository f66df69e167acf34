package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

const (
	// depthMax ends a read in a stack whose parents form a cycle. The masters allow far fewer layers.
	depthMax = 1 << 16
	// unlockedAttempts is the number of lookups after which a read makes its group's transactions wait.
	unlockedAttempts = 2
)

// Damage says which blocks a read has failed on.
type Damage struct {
	// Positions has the start of each block that is missing or does not match its checksum.
	Positions []uint64
}

func (d *Damage) Error() string {
	return fmt.Sprintf("%d blocks are damaged or missing, the first at position %d", len(d.Positions), d.Positions[0])
}

// StripeReader reads cold blocks from other disks.
type StripeReader interface {
	// ReadStripe fills dst with the blocks that a stripe has from a position on. The store verifies them.
	//
	// The error is NotExist if the stripe was deleted, and Corrupt if the bytes are permanently lost. An empty
	// dst only checks that the stripe exists.
	ReadStripe(stripe string, position uint64, dst []byte) error
}

// layer returns a layer, or nil.
func (s *Store) layer(key index.LayerKey) (*index.Layer, error) {
	s.mu.RLock()
	l, ok := s.active.layers[key]
	if !ok && s.frozen != nil {
		l, ok = s.frozen.layers[key]
	}
	s.mu.RUnlock()
	if ok {
		return l, nil
	}
	return s.index.Layer(key)
}

// rows estimates the number of extents in a part.
func (s *Store) rows(p index.Part) (uint64, error) {
	counts, err := s.index.Counts(p)
	return counts.Extents, err
}

// partExtents returns extents of a part that include all those that overlap [lo, hi).
func (s *Store) partExtents(p index.Part, lo, hi uint64) (extent.List, error) {
	s.mu.RLock()
	recent := s.active.parts[p].overlapping(lo, hi)
	if s.frozen != nil {
		recent = recent.Over(s.frozen.parts[p].overlapping(lo, hi))
	}
	s.mu.RUnlock()
	if lo, hi = recent.Uncovered(lo, hi); lo < hi {
		stored, err := s.index.Extents(p, lo, hi)
		if err != nil {
			return nil, err
		}
		recent = recent.Over(stored)
	}
	return recent.WithoutErased(), nil
}

// resolve appends the extents that show in a range, from a number of layers.
//
// It first takes no lock across its lookups. It repeats them if extents have moved to another layer or part
// meanwhile, or if a block consists of several extents, which a concurrent write could have mixed.
func (s *Store) resolve(out extent.List, g *group, id ashlar.LayerID, lo, hi uint64, layers int) (extent.List, error) {
	for attempt := 0; ; attempt++ {
		if attempt == unlockedAttempts {
			g.commitMu.Lock()
			defer g.commitMu.Unlock()
		}
		commits, restructured, moves := g.commits.Load(), g.restructured.Load(), s.index.Moves()
		list, err := s.resolveOnce(index.LayerKey{Group: g.serial.Load(), ID: id}, lo, hi, layers)
		list = out.AppendClipped(list, lo, hi)
		if g.restructured.Load() == restructured && s.index.Moves() == moves && (g.commits.Load() == commits || !splitsBlock(list)) {
			return list, err
		}
	}
}

func splitsBlock(list extent.List) bool {
	for i := range list {
		if (list[i].Start|list[i].End)%extent.BlockSize != 0 {
			return true
		}
	}
	return false
}

func (s *Store) resolveOnce(key index.LayerKey, lo, hi uint64, layers int) (list extent.List, err error) {
	for depth := 0; key.ID != 0 && depth < layers; depth++ {
		l, err := s.layer(key)
		switch {
		case err != nil, l == nil && depth == 0:
			return nil, err
		case l == nil:
			return nil, ashlar.E("read", ashlar.Corrupt, s.dir, fmt.Errorf("the parent layer %d does not exist", key.ID))
		}
		for _, p := range l.Parts {
			lower, err := s.partExtents(p, lo, hi)
			if err != nil {
				return nil, err
			}
			if len(lower) == 0 {
				continue
			}
			list = list.Over(lower)
			if lo, hi = list.Uncovered(lo, hi); lo == hi {
				return list, nil
			}
		}
		key.ID = l.Parent
	}
	if key.ID != 0 && layers == depthMax {
		return nil, ashlar.E("read", ashlar.Corrupt, s.dir, errors.New("the layers form a cycle"))
	}
	return list, nil
}

// Extents returns a layer's own extents within a range of one chunk. With inherited it adds those that
// show from the layers below.
func (s *Store) Extents(id ashlar.PGID, layer ashlar.LayerID, start, end uint64, inherited bool) (extent.List, error) {
	if err := s.checkRange("list the extents of", start, end); err != nil {
		return nil, err
	}
	if inherited {
		return s.resolve(nil, s.group(id), layer, start, end, depthMax)
	}
	return s.resolve(nil, s.group(id), layer, start, end, 1)
}

func (s *Store) checkRange(op string, start, end uint64) error {
	if !extent.WithinChunk(start, end) {
		return ashlar.E(op, ashlar.Invalid, s.dir, fmt.Errorf("the range [%d, %d) is not whole blocks of one chunk", start, end))
	}
	return s.Failed()
}

// Read fills dst with whole blocks of one chunk, and appends their CRC-32C to crcs. Where neither the
// layer nor one below has an extent, it reads zeros. Concurrent with a write, each block is old or new.
//
// If blocks are damaged or missing, the error is Corrupt and wraps a *Damage. The other blocks are valid
// then, and dst has whatever is stored for the damaged ones. If a stripe is unreachable, the error has its cause instead of Corrupt.
func (s *Store) Read(id ashlar.PGID, layer ashlar.LayerID, position uint64, dst []byte, crcs []uint32) ([]uint32, error) {
	end := position + uint64(len(dst))
	if err := s.checkRange("read", position, end); err != nil {
		return nil, err
	}
	first, blocks := len(crcs), len(dst)/extent.BlockSize
	crcs = slices.Grow(crcs, blocks)[:first+blocks]
	var few [2]extent.Extent
	var failed extent.List
	var failure error
	// A read holds no block against freeing. A mismatch is damage only if the address is still current.
	for g := s.group(id); ; {
		list, err := s.resolve(few[:0], g, layer, position, end, depthMax)
		if err != nil {
			return nil, err
		}
		if failure != nil && isCurrent(failure, failed, list) {
			return crcs, cmp.Or(s.Failed(), failure) // closed files are no damage
		}
		if failure = s.readExtents(list, position, dst, crcs[first:]); failure == nil {
			return crcs, nil
		}
		failed = slices.Clone(list)
	}
}

// isCurrent reports whether the blocks that have caused a read of some extents to fail are still in a newer list.
func isCurrent(failure error, failed, list extent.List) bool {
	damage, ok := errors.AsType[*Damage](failure)
	if !ok {
		return slices.EqualFunc(failed, list, sameBlocks)
	}
	block := func(l extent.List, at uint64) extent.List {
		return extent.List(nil).AppendClipped(l, at, at+extent.BlockSize)
	}
	return !slices.ContainsFunc(damage.Positions, func(at uint64) bool { return !slices.EqualFunc(block(failed, at), block(list, at), sameBlocks) })
}

func sameBlocks(a, b extent.Extent) bool {
	return a.Start == b.Start && a.End == b.End && a.Kind == b.Kind && a.Version == b.Version && a.Stripe == b.Stripe &&
		a.Segment == b.Segment && a.Offset == b.Offset && a.Ref == b.Ref && slices.Equal(a.Sums, b.Sums)
}

// readExtents reads and verifies a range that contains the extents.
func (s *Store) readExtents(list extent.List, position uint64, dst []byte, crcs []uint32) error {
	s.segments.ReadExtents(list, dst, position)
	var damaged []uint64
	var cause error = ashlar.Corrupt
	at := uint64(0) // dst is complete up to here
	zero := func(end uint64) {
		clear(dst[at:end])
		if at%extent.BlockSize != 0 {
			crcs[at/extent.BlockSize] = checksum.Of(dst[extent.RoundDown(at):][:extent.BlockSize])
		}
		for i := extent.RoundUp(at); i < end; i += extent.BlockSize {
			crcs[i/extent.BlockSize] = checksum.Zero
		}
	}
	for i := range list {
		e := &list[i]
		if e.Kind == extent.Zero {
			continue
		}
		start := e.Start - position
		zero(start)
		blocks := dst[start:][:e.Size()]
		sums := s.segments.Sums(e)
		if err := s.readElsewhere(e, blocks); err != nil {
			sums, cause = nil, err
		}
		for b := range e.Blocks() {
			if sums == nil || e.Kind == extent.Missing || !sums.Matches(b, blocks) {
				damaged = append(damaged, e.Start+uint64(b)*extent.BlockSize)
			} else {
				crcs[int(start/extent.BlockSize)+b] = sums.CRC(b)
			}
		}
		at = e.End - position
	}
	if zero(uint64(len(dst))); damaged != nil {
		return fmt.Errorf("read %s: %w: %w", s.dir, cause, &Damage{damaged})
	}
	return nil
}

// readElsewhere reads the blocks of an extent unless they are in a segment. It fails only if a stripe may
// be readable later. Blocks that are lost read as zeros, so that their checksums decide.
func (s *Store) readElsewhere(e *extent.Extent, blocks []byte) error {
	switch {
	case e.InJournal():
		s.readJournal(e, blocks)
	case e.Kind == extent.Cold && s.stripes == nil:
		return ashlar.E("read", ashlar.IO, s.dir, errors.New("the blocks are in the cold tier, which is not connected"))
	case e.Kind == extent.Cold:
		if err := s.stripes.ReadStripe(e.Stripe, e.Start, blocks); !lost(err) {
			return err
		}
		clear(blocks)
	case !e.HasSums():
		clear(blocks)
	}
	return nil
}

func lost(err error) bool { return errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Corrupt) }

// readJournal reads the blocks of an extent from the journal, each from the first copy in which it is
// intact. It reports whether all are.
func (s *Store) readJournal(e *extent.Extent, blocks []byte) bool {
	if s.journal.ReadAt(0, blocks, e.Offset) == nil && e.Sums.MatchAll(blocks) {
		return true
	}
	intact := true
	for b := range e.Blocks() {
		block, offset := blocks[b*extent.BlockSize:][:extent.BlockSize], e.Offset+uint64(b)*extent.BlockSize
		if s.journal.ReadAt(0, block, offset) == nil && e.Sums.Matches(b, blocks) {
			continue
		}
		if s.journal.ReadSecond(block, offset); !e.Sums.Matches(b, blocks) {
			clear(block) // the ring may have another group's data here by now
			intact = false
		}
	}
	return intact
}
