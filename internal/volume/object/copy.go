package object

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Copy makes [off, off+n) of to what is at fromOff of from, without the data
// coming here: the primaries of to fetch it from those of from. It gives the
// guarantees of WriteAt for to; holes stay holes where a whole piece is one.
// It fails with ashlar.Unsupported if a source can not be had that way just
// now (the caller then reads and writes), with WrongGeneration, ErrBeyondLayout
// and so on if it is to that can not be written.
func (s *Store) Copy(ctx context.Context, from *Ref, fromOff uint64, to *Ref, off, n uint64) error {
	var pieces []copyPiece
	for n > 0 {
		dst, err := to.Layout.Locate(off, n)
		if err != nil {
			return err
		}
		k := writePiece(dst, uint64(dst.Len))
		src, err := from.Layout.Locate(fromOff, k)
		if errors.Is(err, ashlar.ErrBeyondLayout) {
			// Not that error itself: it would say that to has to grow.
			return ashlar.E("copy", ashlar.Unsupported, "from the source file", errSourceEnds)
		} else if err != nil {
			return err
		}
		k = min(k, uint64(src.Len))
		dst.Len = uint32(k)
		pieces = append(pieces, copyPiece{src, dst})
		off, fromOff, n = off+k, fromOff+k, n-k
	}
	var late lateWrites
	return late.mark(parallel(pieces, func(x *copyPiece) error {
		q := &copyRequest{sequence: sequence{store: s, target: target{x.dst.Group, x.dst.Chunk}}, copyPiece: *x, from: from, to: to}
		defer q.finish()
		err := q.send(ctx, to, q)
		late.note(ctx, &q.sequence, err)
		if err == nil {
			to.Unsynced.wrote(x.dst.Group, q.msg.Epoch)
		}
		return err
	}))
}

var (
	errSourceEnds    = errors.New("the range to copy extends past the end of the source file's layout (its map of data locations)")
	errSourceExpired = errors.New("the chunkservers cannot copy the data directly, because the client's information on where the source file is stored has expired")
)

// copyPiece is what one message copies.
type copyPiece struct{ src, dst ashlar.Extent }

// copyRequest is one write whose data is in another chunk.
type copyRequest struct {
	sequence
	copyPiece
	from, to *Ref
	msg      wire.CopyRange
}

func (q *copyRequest) prepare(ctx context.Context, k *known) (wire.Message, wire.Message, error) {
	q.epoch = k.group.Epoch
	source, err := q.store.place(q.src.Group).get(ctx)
	if err != nil {
		return nil, nil, err
	}
	if source.addr == "" {
		return nil, nil, ashlar.E("copy", ashlar.Unsupported, "from the source file", errNoPrimary)
	}
	if err := q.take(ctx); err != nil {
		return nil, nil, err
	}
	if q.from.Expired(q.store.clock.Now()) {
		return nil, nil, ashlar.E("copy", ashlar.Unsupported, "from the source file", errSourceExpired)
	}
	session := q.under.session
	q.msg = wire.CopyRange{
		Address: address(q.to, k, session, q.dst.Chunk), Origin: q.to.origin(q.dst.Chunk),
		Seq: q.seq, Lowest: q.under.window.Lowest(), Flags: q.flags(0),
		Off: q.dst.Off, Len: q.dst.Len, ChunkSize: q.to.Layout.ChunkSize,
		Source: address(q.from, source, session, q.src.Chunk), SourceAddr: source.addr, SourceOff: q.src.Off,
	}
	return &q.msg, nil, nil
}
