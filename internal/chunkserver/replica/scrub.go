package replica

import (
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Finding is something that a scrub has found on a disk.
type Finding struct {
	Disk ashlar.DiskID
	extent.Span
	// Lost says that no reachable disk has the span's block. Otherwise the replica has differed from the primary,
	// which only an undetected failure can cause.
	Lost bool
}

// Scrub verifies and repairs all blocks of the in-sync replicas, and compares the replicas. It calls step
// after each part, with the bytes that one replica has read, and stops if that fails.
func (r *Replica) Scrub(epoch ashlar.Epoch, step func(bytes uint64, findings []Finding) error) error {
	return r.serve(epoch, nil, func(t *term) error {
		t.mu.Lock()
		peers := t.inSync()
		t.mu.Unlock()
		spans, err := t.list(extent.Version{}, peers...)
		if err != nil {
			return err
		}
		for len(spans) > 0 {
			pieces, err := t.nextPieces(&spans, protocol.ForScrubbing, t.Limits.PieceBytes)
			if err != nil {
				return err
			}
			bytes, findings := uint64(0), make([][]Finding, len(peers))
			for _, p := range pieces {
				bytes += p.Bytes()
			}
			err = t.parallel(len(peers), func(i int) (err error) {
				findings[i], err = t.scrubPieces(peers[i], pieces)
				return err
			})
			if err = cmp.Or(err, step(bytes, slices.Concat(findings...))); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *term) scrubPieces(p *peer, pieces []*protocol.Piece) (findings []Finding, err error) {
	reply, err := t.call(p, &protocol.Compare{Link: p.link, Pieces: summaries(pieces), Purpose: protocol.ForScrubbing})
	if err != nil {
		return nil, err
	}
	for _, b := range reply.Blocks {
		findings = append(findings, Finding{p.disk, extent.Span{Layer: b.Layer, Start: b.Position, End: b.Position + extent.BlockSize}, true})
	}
	for _, i := range reply.Different {
		for span := pieces[i].Span; span.Start < span.End && p.disk != t.ID; {
			err := t.ordered(t.ctx, &protocol.Lock{Spans: []extent.Span{span}}, func() error {
				compared, differs, err := t.settle(p, span)
				if span.Start = compared.End; differs {
					findings = append(findings, Finding{Disk: p.disk, Span: compared})
				}
				return err
			})
			if err != nil {
				return findings, err
			}
		}
	}
	return findings, nil
}

// settle compares the start of a locked span with a replica. Where they differ, all replicas get the higher version.
func (t *term) settle(p *peer, span extent.Span) (compared extent.Span, differs bool, err error) {
	reply, err := t.call(p, &protocol.Scan{Link: p.link, Span: span, Purpose: protocol.ForScrubbing})
	if err != nil {
		return span, false, err
	}
	other := reply.Piece
	own, err := t.scan(other.Span, math.MaxInt, protocol.ForScrubbing)
	if err != nil {
		return span, false, err
	}
	if own.Hash == 0 || other.Hash == 0 {
		own.Hash = other.Hash
	}
	if own.Summary() == other.Summary() || own.Record != other.Record {
		return other.Span, own.Record != other.Record, nil
	}
	if err := t.announce(); err != nil {
		return span, true, err
	}
	transfer := &transfer{Replica: t.Replica, ctx: t.ctx, source: p.disk, mark: t.State().ListAt(t.last()), claim: store.Repair}
	return other.Span, true, t.spread(other.Span, transfer.take(other, protocol.Highest))
}

// spread makes the other replicas equal to the primary in a locked span that it has changed alone. err is the result of that change.
func (t *term) spread(span extent.Span, err error) error {
	var own *protocol.Piece
	if err == nil {
		own, err = t.scan(span, math.MaxInt, protocol.ForCopying)
	}
	for _, p := range t.currentPeers()[1:] {
		if err == nil && !t.detach(p) {
			_, err = t.call(p, &protocol.Copy{Link: p.link, At: t.last(), Pieces: []*protocol.Piece{own}})
		}
	}
	// The copy may still arrive, so the span stays locked until the term ends.
	t.retry(t.ctx, func() error { return t.blame(err) })
	return err
}

// Search returns when the primary needs no block of a disk that has left the group. Only then may that disk delete its replica (I-16).
func (r *Replica) Search(epoch ashlar.Epoch, disk ashlar.DiskID) error {
	return r.serve(epoch, nil, func(t *term) error {
		defer t.delayMerges()()
		t.Drain()
		spans, err := t.allLayers()
		for len(spans) > 0 && err == nil {
			var pieces []*protocol.Piece
			if pieces, err = t.nextPieces(&spans, protocol.ForComparing, t.Limits.PieceBytes); err == nil {
				_, err = t.verify(t.ctx, summaries(pieces), disk)
			}
		}
		return cmp.Or(err, t.Disk.Sync())
	})
}

// Salvage makes the blocks of a span readable that no reachable disk has, with whatever the primary keeps of
// them. Only an administrator may decide that. It returns their positions.
func (r *Replica) Salvage(epoch ashlar.Epoch, span extent.Span) (lost []uint64, err error) {
	if span, err = blocks(span.Layer, span.Start, span.End, extent.DataMax); err != nil {
		return nil, err
	}
	err = r.serve(epoch, &protocol.Lock{Spans: []extent.Span{span}}, func(t *term) (err error) {
		op, data := new(protocol.Op), make([]byte, span.End-span.Start)
		if op.Layer, err = t.Disk.Layer(span.Layer); err != nil || !op.Layer.Live() {
			return err
		}
		if _, lost, err = t.read(t.ctx, span.Layer, span.Start, data); err != nil || len(lost) == 0 {
			return err
		}
		written := extent.Span{Layer: span.Layer, Start: lost[0], End: lost[len(lost)-1] + extent.BlockSize}
		op.Changes = []protocol.Change{{Kind: protocol.PutData, Span: written, Data: data[written.Start-span.Start : written.End-span.Start]}}
		if err = cmp.Or(t.writable(), t.checkRoom(op.Changes, true)); err == nil {
			err = t.replicate(op)
		}
		if err != nil {
			return err
		}
		return t.mark((*protocol.Sequencer).Marks, true)
	})
	return lost, err
}
