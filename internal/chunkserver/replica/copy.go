package replica

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// txnChanges bounds the changes that a copy commits together.
const txnChanges = 32

// transfer gives this disk versions that another replica has. No operation may change their spans meanwhile.
type transfer struct {
	*Replica
	ctx    context.Context
	source ashlar.DiskID
	mark   extent.Version // for the change list
	claim  store.Claim
	// optional leaves out the blocks that no disk has intact or that do not fit, instead of recording them as missing.
	optional bool
	// skipped says that it has left something out.
	skipped bool
}

// begin gives this replica the records of the primary's pieces, and returns a transfer for their runs.
func (l *link) begin(m *protocol.Copy) (*transfer, error) {
	t := &transfer{Replica: l.Replica, ctx: l.ctx, source: members(l.config, ashlar.InSync)[0], mark: l.State().ListAt(m.At), claim: store.Repair}
	if slices.Contains(members(l.config, ashlar.InSync), l.ID) {
		t.claim = store.Ordered
	}
	var changes []protocol.Change
	for _, p := range m.Pieces {
		own, err := t.Disk.Layer(p.Layer)
		if err != nil {
			return nil, err
		}
		changes = append(changes, protocol.RecordChanges(p.Layer, own, p.Record, t.mark)...)
	}
	if err := l.beforeRecords(changes); err != nil {
		return nil, err
	}
	return t, t.commit(changes)
}

// copy makes this replica equal to pieces of the primary.
func (l *link) copy(m *protocol.Copy, reply *protocol.Reply) error {
	t, err := l.begin(m)
	if err != nil {
		return err
	}
	var changes []protocol.Change
	for _, want := range m.Pieces {
		want, err := t.withPlacesAbove(want)
		if err == nil {
			err = t.eachPart(want, func(own, want *protocol.Piece) {
				if m.Keep && protocol.KeepLater(own.Runs, want) {
					reply.Spans = append(reply.Spans, want.Span)
				}
				changes = append(changes, protocol.Rewrite(own.Runs, want)...)
			})
		}
		if err != nil {
			return err
		}
	}
	return t.apply(changes)
}

// withPlacesAbove returns a piece whose cold blocks stay where the higher layers of this disk have them.
// A restored primary can have undone a merge, and name stripes that were deleted since.
func (t *transfer) withPlacesAbove(p *protocol.Piece) (*protocol.Piece, error) {
	if !slices.ContainsFunc(p.Runs, func(e extent.Extent) bool { return e.Kind == extent.Cold }) {
		return p, nil
	}
	placed := *p
	family, err := t.Disk.Family(p.Record.Family)
	for _, layer := range family {
		if layer > p.Layer && err == nil {
			var above *protocol.Piece
			above, err = t.scan(extent.Span{Layer: layer, Start: p.Start, End: p.End}, math.MaxInt, protocol.ForComparing)
			placed.Runs = protocol.KeepPlaces(above.Runs, placed.Runs)
		}
	}
	return &placed, err
}

// take gives this disk the runs that choose selects from its own and those of a piece, as far as that is possible.
func (t *transfer) take(other *protocol.Piece, choose func(own, other extent.List) extent.List) error {
	var changes []protocol.Change
	err := t.eachPart(other, func(own, other *protocol.Piece) {
		rewrite := protocol.Rewrite(own.Runs, &protocol.Piece{Span: own.Span, Runs: choose(own.Runs, other.Runs)})
		if own.Record.Family == 0 && len(rewrite) > 0 {
			changes = append(changes, protocol.RecordChanges(own.Layer, own.Record, other.Record, t.mark)...)
		}
		changes = append(changes, rewrite...)
	})
	if err != nil {
		return err
	}
	return t.apply(changes)
}

// move takes the blocks of pieces from the layers that a missed merge has left behind.
func (l *link) move(m *protocol.Move) error {
	t, err := l.begin((*protocol.Copy)(m))
	if err != nil {
		return err
	}
	var moves []extent.Move
	var spans []extent.Span
	for _, want := range m.Pieces {
		for _, layer := range l.obsolete[want.Record.Family] {
			for _, span := range want.Blocks() {
				there := &protocol.Piece{Span: extent.Span{Layer: layer, Start: span.Start, End: span.End}, Runs: want.Runs}
				err := t.eachPart(there, func(from, part *protocol.Piece) {
					moves = append(moves, protocol.Moves(from, part.Runs, want.Layer)...)
				})
				if err != nil {
					return err
				}
			}
		}
		spans = append(spans, want.Span)
	}
	if len(moves) == 0 {
		return nil
	}
	return t.exclusive(t.ctx, spans, func() error { return t.Disk.Move(t.mark, moves) })
}

// apply fetches the data of some changes, and commits them.
func (t *transfer) apply(changes []protocol.Change) error {
	for len(changes) > 0 {
		n := prefix(changes, extent.DataMax, extent.DataMax/extent.BlockSize)
		blocks, err := t.blocksOf(changes[:n])
		if err == nil {
			err = t.find(t.ctx, blocks, t.source)
		}
		var filled []protocol.Change
		if err == nil {
			filled, err = t.withoutData(protocol.Fill(changes[:n], blocks))
		}
		if err == nil {
			err = t.commit(filled)
		}
		if t.optional && (errors.Is(err, ashlar.NoSpace) || errors.Is(err, errTier)) {
			t.skipped = true
		} else if err != nil {
			return err
		}
		changes = changes[n:]
	}
	return nil
}

// prefix returns how many changes have about some bytes of data and count at most. It keeps the changes of a block together.
func prefix(changes []protocol.Change, bytes, count int) int {
	for n, c := range changes {
		if c.Kind == protocol.PutData {
			bytes -= int(extent.RoundUp(c.End - c.Start))
		} else {
			bytes -= len(c.Data)
		}
		if n > 0 && (bytes < 0 || n >= count) && c.Start%extent.BlockSize == 0 {
			return n
		}
	}
	return len(changes)
}

func (r *Replica) blocksOf(changes []protocol.Change) (blocks []extent.Block, err error) {
	for _, c := range changes {
		if c.Kind != protocol.PutData {
			continue
		}
		record, err := r.Disk.Layer(c.Layer)
		if err != nil {
			return nil, err
		}
		for at := c.Start; at < c.End; at += extent.BlockSize {
			blocks = append(blocks, extent.Block{Layer: c.Layer, Family: record.Family, Position: at, Version: c.Version})
		}
	}
	return blocks, nil
}

// withoutData deals with the changes for whose blocks no disk has data.
func (t *transfer) withoutData(changes []protocol.Change) (kept []protocol.Change, err error) {
	for _, c := range changes {
		if c.Kind != protocol.PutMissing {
			kept = append(kept, c)
			continue
		}
		if t.skipped = true; t.optional {
			continue
		}
		own, err := t.scan(c.Covers(), math.MaxInt, protocol.ForComparing)
		if err != nil {
			return nil, err
		}
		for _, c.Span = range own.Without(c.Span, c.Version) {
			c.Data = t.older(c.Covers())
			kept = append(kept, c)
		}
	}
	return kept, nil
}

// older returns what a span reads now, for a salvage. It returns nil if that is nothing.
func (r *Replica) older(span extent.Span) []byte {
	data := make([]byte, span.End-span.Start)
	if _, _, err := r.Disk.Read(span.Layer, span.Start, data); err != nil || !slices.ContainsFunc(data, func(b byte) bool { return b != 0 }) {
		return nil
	}
	return data
}

func (t *transfer) commit(changes []protocol.Change) error {
	for len(changes) > 0 {
		n := prefix(changes, t.Limits.TxnBytes, txnChanges)
		var spans []extent.Span
		for _, c := range changes[:n] {
			spans = append(spans, c.Covers())
		}
		err := t.exclusive(t.ctx, spans, func() error { return t.Disk.Commit(Edit{Mark: t.mark, Changes: changes[:n], Claim: t.claim}) })
		if err != nil {
			return err
		}
		changes = changes[n:]
	}
	return nil
}
