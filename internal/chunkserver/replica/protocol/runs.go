package protocol

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Piece is what a replica has in a span of a layer. The span is whole blocks.
type Piece struct {
	extent.Span
	Record Layer
	// Runs are the longest extents of one version and stripe. They are Data, Cold or Zero, and have no address.
	Runs extent.List
	// Hash is the sum of the hashes of all blocks. It is 0 unless a scrub has asked for it, and all are known.
	Hash uint64
}

// Purpose says what a piece is for.
type Purpose uint8

const (
	// ForComparing omits the checksums of cold runs.
	ForComparing Purpose = iota
	// ForCopying includes them. A cold run whose checksums are damaged counts as data.
	ForCopying
	// ForScrubbing sets the Hash, and counts all cold runs as data.
	ForScrubbing
)

// AppendRun adds an extent to some runs. Its address does not matter, nor whether its bytes are missing.
func AppendRun(runs extent.List, e extent.Extent) extent.List {
	run := extent.Extent{Start: e.Start, End: e.End, Version: e.Version, Time: e.Time, Pad: e.Pad}
	if e.Kind == extent.Zero {
		run.Kind = extent.Zero
	} else if e.Kind == extent.Cold {
		run.Kind, run.Stripe, run.Sums = extent.Cold, e.Stripe, slices.Clip(e.Sums)
	}
	if n := len(runs) - 1; n >= 0 && runs[n].End == run.Start && same(&runs[n], &run) {
		if run.Start%extent.BlockSize != 0 && len(run.Sums) > 0 { // both parts have the checksums of the block that they share
			run.Sums = run.Sums[extent.SumSize:]
		}
		runs[n].End, runs[n].Pad, runs[n].Sums = run.End, run.Pad, append(runs[n].Sums, run.Sums...)
		return runs
	}
	return append(runs, run)
}

func same(a, b *extent.Extent) bool {
	return a != nil && b != nil && a.Version == b.Version && a.Kind == b.Kind && a.Stripe == b.Stripe
}

// Summary returns what a comparison needs of the piece.
func (p *Piece) Summary() Summary {
	b := coding.AppendFixed(nil, p.Hash)
	for _, run := range p.Runs {
		b = coding.AppendBytes(run.Version.Append(coding.AppendUints(b, run.Start, run.End, uint64(run.Kind))), run.Stripe)
	}
	return Summary{p.Span, p.Record, len(p.Runs), extent.Digest(b)}
}

// Bytes returns the size of the piece's blocks.
func (p *Piece) Bytes() (bytes uint64) {
	for i := range p.Runs {
		if p.Runs[i].Kind != extent.Zero {
			bytes += p.Runs[i].Size()
		}
	}
	return bytes
}

// Blocks returns the spans in which the piece has blocks.
func (p *Piece) Blocks() (spans []extent.Span) {
	for _, run := range p.Runs {
		if run.Kind != extent.Zero {
			spans = append(spans, extent.Span{Layer: p.Layer, Start: run.Start, End: extent.RoundUp(run.End)})
		}
	}
	return Union(spans)
}

// Without returns the parts of a span in which the piece has no whole blocks of a version.
func (p *Piece) Without(span extent.Span, v extent.Version) (parts []extent.Span) {
	for _, run := range p.Runs {
		if run.Version == v && run.Kind != extent.Zero {
			parts = append(parts, extent.Span{Layer: span.Layer, Start: span.Start, End: run.Start})
			span.Start = extent.RoundDown(run.End)
		}
	}
	return slices.DeleteFunc(append(parts, span), func(s extent.Span) bool { return s.Start >= s.End })
}

// Clip ends the piece at a block boundary.
func (p *Piece) Clip(end uint64) {
	p.End, p.Runs = end, extent.List(nil).AppendClipped(p.Runs, p.Start, end)
}

// Limit ends the piece with the first MiB at which it has reached a size.
func (p *Piece) Limit(bytes uint64) {
	for _, run := range p.Runs {
		if run.Kind == extent.Zero {
			continue
		}
		if run.Size() >= bytes {
			p.Clip(min(extent.RoundUp(run.End), (run.Start+bytes+extent.DataMax-1)/extent.DataMax*extent.DataMax))
			return
		}
		bytes -= run.Size()
	}
}

// eachPair calls f for each range in which neither list has a boundary, with the run of each or nil.
func eachPair(a, b extent.List, f func(start, end uint64, a, b *extent.Extent)) {
	for at := uint64(0); len(a)+len(b) > 0; {
		end := uint64(extent.Endless)
		current := func(l extent.List) *extent.Extent {
			switch {
			case len(l) == 0:
			case l[0].Start > at:
				end = min(end, l[0].Start)
			default:
				end = min(end, l[0].End)
				return &l[0]
			}
			return nil
		}
		if x, y := current(a), current(b); x != nil || y != nil {
			f(at, end, x, y)
		}
		at, a, b = end, a.Overlapping(end, extent.Endless), b.Overlapping(end, extent.Endless)
	}
}

// choose returns own runs, with other ones wherever wins says so. own is nil in a gap.
func choose(own, other extent.List, wins func(own, other *extent.Extent) bool) (runs extent.List) {
	eachPair(own, other, func(start, end uint64, a, b *extent.Extent) {
		if b != nil && wins(a, b) {
			a = b
		}
		if a != nil {
			runs = AppendRun(runs, a.Slice(start, end))
		}
	})
	return runs
}

// RollForward returns own runs, with those of another replica that later operations after a mark have written.
func RollForward(own, other extent.List, mark extent.Version) extent.List {
	return choose(own, other, func(a, b *extent.Extent) bool {
		return follows(b.Version, mark) && (a == nil || Term(a.Version) != Term(mark) || a.Version.Op < b.Version.Op)
	})
}

// Highest returns the highest version that two replicas have at each position.
func Highest(own, other extent.List) extent.List {
	return choose(own, other, older)
}

// KeepLater gives a piece the own blocks that it would remove, or replace by an older version. It reports whether there are any.
func KeepLater(own extent.List, want *Piece) bool {
	var later extent.List
	eachPair(own, want.Runs, func(start, end uint64, a, b *extent.Extent) {
		if start = extent.RoundUp(start); start < end && a != nil && a.Kind != extent.Zero && older(b, a) {
			run := a.Slice(start, extent.RoundUp(end))
			run.End = extent.RoundUp(run.End)
			later = AppendRun(later, run)
		}
	})
	want.Runs = later.Over(want.Runs)
	return later != nil
}

// Older reports whether another replica has a higher version at any position.
func Older(own, other extent.List) (found bool) {
	eachPair(own, other, func(_, _ uint64, a, b *extent.Extent) { found = found || b != nil && older(a, b) })
	return found
}

func older(a, b *extent.Extent) bool { return a == nil || a.Version.Compare(b.Version) < 0 }

// Rewrite returns the changes that turn own runs into those of a piece. They replace whole blocks, in
// ascending order. A PutData has up to 1 MiB. Its span ends where its bytes end, and it has no Data yet.
func Rewrite(own extent.List, want *Piece) (changes []Change) {
	var spans []extent.Span
	runs := KeepPlaces(own, want.Runs)
	eachPair(own, runs, func(start, end uint64, a, b *extent.Extent) {
		if !same(a, b) {
			spans = append(spans, extent.Span{Layer: want.Layer, Start: extent.RoundDown(start), End: extent.RoundUp(end)})
		}
	})
	for _, span := range Union(spans) {
		changes = AppendWrites(changes, span, runs)
	}
	return changes
}

// KeepPlaces returns wanted runs in which a disk keeps the blocks that it has itself, or in a later stripe.
// Only a release may replace those, because it has just verified its stripe (I-16).
func KeepPlaces(own, want extent.List) extent.List {
	var kept extent.List
	eachPair(own, want, func(start, end uint64, a, b *extent.Extent) {
		if a != nil && b != nil && a.Version == b.Version && b.Kind == extent.Cold && (a.Kind == extent.Data || a.Stripe > b.Stripe) {
			run := b.Slice(start, extent.RoundUp(end))
			run.Kind, run.Stripe = a.Kind, a.Stripe
			kept = AppendRun(kept, run)
		}
	})
	return kept.Over(want)
}

// AppendWrites appends the changes that give whole blocks their runs, whatever the blocks have now.
func AppendWrites(changes []Change, span extent.Span, runs extent.List) []Change {
	add := func(kind ChangeKind, start, end uint64, run *extent.Extent) {
		changes = append(changes, Change{Kind: kind, Span: extent.Span{Layer: span.Layer, Start: start, End: end}, Version: run.Version, Time: run.Time})
	}
	at := span.Start
	for _, run := range extent.List(nil).AppendClipped(runs, span.Start, span.End) {
		if at < run.Start {
			add(Erase, at, extent.RoundUp(run.Start), &extent.Extent{})
		}
		if at = run.End; run.Kind == extent.Zero {
			add(PutZeros, run.Start, extent.RoundUp(run.End), &run)
			continue
		}
		end := extent.RoundUp(run.End)
		if end == run.End { // zeros that cut a block can hide more than its padding
			end -= uint64(run.Pad)
		}
		for start := run.Start; start < end; {
			next := min(end, start+extent.DataMax, chunkEnd(start))
			if add(PutData, start, next, &run); run.Kind == extent.Cold {
				c := &changes[len(changes)-1]
				c.Kind, c.Stripe, c.Data = PutCold, run.Stripe, run.Slice(start, next).Sums
			}
			start = next
		}
	}
	if at < span.End {
		add(Erase, at, span.End, &extent.Extent{})
	}
	return changes
}

func chunkEnd(position uint64) uint64 {
	return extent.Position(extent.Chunk(position), 0) + extent.Position(1, 0)
}

// Fill gives the PutData among some changes the data of their blocks. It turns them into PutMissing where the blocks have none,
// and into PutZeros where they are holes.
func Fill(changes []Change, blocks []extent.Block) (filled []Change) {
	for _, c := range changes {
		if c.Kind != PutData {
			filled = append(filled, c)
		}
		for c.Kind == PutData && c.Start < c.End {
			part := c
			for part.Kind = changeFor(&blocks[0]); c.Start < c.End && changeFor(&blocks[0]) == part.Kind; blocks = blocks[1:] {
				size := min(extent.BlockSize, c.End-c.Start)
				if c.Start += size; part.Kind == PutData {
					part.Data = append(part.Data, blocks[0].Data[:size]...)
				}
			}
			if part.End = c.Start; part.Kind == PutZeros {
				part.End = extent.RoundUp(part.End)
			}
			filled = append(filled, part)
		}
	}
	return filled
}

func changeFor(b *extent.Block) ChangeKind {
	switch {
	case b.Data == nil:
		return PutMissing
	case b.Hole:
		return PutZeros
	}
	return PutData
}

// Moves returns the moves that give another layer those of its runs that a piece has in the same version.
func Moves(from *Piece, runs extent.List, to ashlar.LayerID) (moves []extent.Move) {
	eachPair(from.Runs, runs, func(start, end uint64, a, b *extent.Extent) {
		if a == nil || b == nil || from.Layer == to || a.Version != b.Version || a.Kind == extent.Zero || b.Kind == extent.Zero {
			return
		}
		for end = min(extent.RoundUp(end), extent.RoundDown(a.End)); start < end; start = chunkEnd(start) {
			moves = append(moves, extent.Move{Span: extent.Span{Layer: from.Layer, Start: start, End: min(end, chunkEnd(start))}, Version: a.Version, To: to})
		}
	})
	return moves
}

// Union sorts spans, and joins those that touch. It reuses their memory.
func Union(spans []extent.Span) []extent.Span {
	slices.SortFunc(spans, func(a, b extent.Span) int {
		return cmp.Or(cmp.Compare(a.Layer, b.Layer), cmp.Compare(a.Start, b.Start))
	})
	out := spans[:0]
	for _, s := range spans {
		if n := len(out) - 1; n >= 0 && out[n].Layer == s.Layer && s.Start <= out[n].End {
			out[n].End = max(out[n].End, s.End)
		} else {
			out = append(out, s)
		}
	}
	return out
}
