package replica

import (
	"math"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	// noLimit is a number of bytes that no piece reaches.
	noLimit = math.MaxUint64
	// batchRuns bounds the runs of a message.
	batchRuns = 16384
)

// scan returns the piece at the start of a span. It ends early only if it has more than some runs.
func (r *Replica) scan(span extent.Span, runs int, purpose protocol.Purpose) (*protocol.Piece, error) {
	record, err := r.Disk.Layer(span.Layer)
	p, known := &protocol.Piece{Span: span, Record: record}, true
	for p.End = span.Start; p.End < span.End && len(p.Runs) <= runs && err == nil; {
		var list extent.List
		list, p.End, err = r.Disk.Scan(extent.Span{Layer: span.Layer, Start: p.End, End: span.End}, r.Limits.PieceRuns)
		for _, e := range list {
			switch {
			case purpose == protocol.ForScrubbing && e.Kind != extent.Zero:
				sums := r.Disk.Sums(&e)
				for i := range sums.Len() {
					if e.Version.Epoch == 0 { // only a copy of an imported block has a hash
						p.Hash += uint64(sums.CRC(i))
					} else {
						p.Hash += sums.BlockHash(i)
					}
				}
				known, e.Kind = known && sums != nil && e.Kind != extent.Missing, extent.Data
			case purpose == protocol.ForCopying && e.Kind == extent.Cold:
				if e.Sums = r.Disk.Sums(&e); e.Sums == nil {
					e.Kind = extent.Data
				}
			default:
				e.Sums = nil
			}
			p.Runs = protocol.AppendRun(p.Runs, e)
		}
	}
	if !known {
		p.Hash = 0
	}
	return p, err
}

// piece returns the piece at the start of a span. It has about Limits.PieceRuns and some bytes at most.
func (r *Replica) piece(span extent.Span, purpose protocol.Purpose, bytes uint64) (*protocol.Piece, error) {
	// A few extents can be enough for the bytes, so the scans start short.
	for limit := min(bytes/extent.DataMax+1, uint64(r.Limits.PieceRuns)); ; limit = min(8*limit, uint64(r.Limits.PieceRuns)) {
		list, end, err := r.Disk.Scan(span, int(limit))
		if err != nil {
			return nil, err
		}
		p := &protocol.Piece{Span: extent.Span{Layer: span.Layer, Start: span.Start, End: end}, Runs: list}
		if end == span.End || limit == uint64(r.Limits.PieceRuns) || p.Bytes() >= bytes {
			p.Limit(bytes)
			return r.scan(p.Span, len(list), purpose)
		}
	}
}

// nextPieces takes the pieces for one message from the start of some spans. They have about some bytes at most.
func (r *Replica) nextPieces(spans *[]extent.Span, purpose protocol.Purpose, bytes uint64) (pieces []*protocol.Piece, err error) {
	for runs := 0; len(*spans) > 0 && len(pieces) < r.Limits.BatchPieces && runs < batchRuns && bytes > 0; {
		first := &(*spans)[0]
		p, err := r.piece(*first, purpose, bytes)
		if err != nil {
			return nil, err
		}
		if first.Start = p.End; first.Start == first.End {
			*spans = (*spans)[1:]
		}
		pieces, runs, bytes = append(pieces, p), runs+len(p.Runs), bytes-min(bytes, p.Bytes())
	}
	return pieces, nil
}

// eachPart divides a piece so that this disk has few runs in each part, and calls f with both sides.
func (r *Replica) eachPart(p *protocol.Piece, f func(own, other *protocol.Piece)) error {
	for span := p.Span; span.Start < span.End; {
		own, err := r.scan(span, 0, protocol.ForCopying)
		if err != nil {
			return err
		}
		other := *p
		other.Start, span.Start = own.Start, own.End
		other.Clip(own.End)
		f(own, &other)
	}
	return nil
}

func summaries(pieces []*protocol.Piece) (list []protocol.Summary) {
	for _, p := range pieces {
		list = append(list, p.Summary())
	}
	return list
}

func spansOf(pieces []*protocol.Piece) (spans []extent.Span) {
	for _, p := range pieces {
		spans = append(spans, p.Span)
	}
	return spans
}

func (r *Replica) allLayers() (spans []extent.Span, err error) {
	layers, err := r.Disk.Layers()
	for _, id := range layers {
		spans = append(spans, extent.Whole(id))
	}
	return spans, err
}
