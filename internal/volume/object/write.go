package object

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// WriteAt stores p at off; when it returns nil, every in-sync member has it.
// With wire.WriteSync it is on stable storage too; with wire.WriteAllowed full disks take
// it in their reserve. p is not read any more
// once it has returned. If it fails, parts of p may be stored, and parts may
// be stored later, but none after a later write of this store was
// acknowledged (I-7). It fails with ashlar.ErrBeyondLayout, WrongGeneration,
// NoSpace, OutcomeUnknown (the session had expired with the write under way, or
// the servers can no longer tell), or Timeout or Canceled when ctx ended.
func (s *Store) WriteAt(ctx context.Context, ref *Ref, p []byte, off uint64, flags uint32) error {
	return s.writeRange(ctx, ref, p, uint64(len(p)), off, flags&(wire.WriteSync|wire.WriteAllowed))
}

// Zero makes [off, off+n) zeros, with the guarantees of WriteAt.
func (s *Store) Zero(ctx context.Context, ref *Ref, off, n uint64) error {
	return s.writeRange(ctx, ref, nil, n, off, wire.WriteZero)
}

func (s *Store) writeRange(ctx context.Context, ref *Ref, p []byte, n, off uint64, flags uint32) error {
	cut := writePiece
	if p == nil { // zeros take no space in a message
		cut = func(_ ashlar.Extent, n uint64) uint64 { return n }
	}
	pieces, err := split(ref, p, n, off, cut)
	if err != nil {
		return err
	}
	var late lateWrites
	return late.mark(parallel(pieces, func(x *piece) error {
		w := &writeRequest{sequence: sequence{store: s, target: target{x.Group, x.Chunk}}}
		w.msg = wire.Write{
			Flags: flags, Off: x.Off, Len: x.Len, ChunkSize: ref.Layout.ChunkSize, Origin: ref.origin(x.Chunk), Data: x.data,
		}
		w.ref = ref
		if x.data != nil {
			w.msg.Sums = checksum.Append(make([]uint32, 0, checksum.Count(uint64(x.Off), len(x.data))), uint64(x.Off), x.data)
		}
		defer w.finish()
		err := w.send(ctx, ref, w)
		late.note(ctx, &w.sequence, err)
		if err == nil && flags&wire.WriteSync == 0 {
			ref.Unsynced.wrote(x.Group, w.msg.Epoch)
		}
		return err
	}))
}

// writePiece returns how much of an extent one write takes: up to the next
// multiple of ashlar.IOMax in the chunk, so that no two pieces share a block.
func writePiece(e ashlar.Extent, n uint64) uint64 {
	return min(n, ashlar.IOMax-uint64(e.Off)%ashlar.IOMax)
}

// writeRequest is one write.
type writeRequest struct {
	sequence
	ref *Ref
	msg wire.Write
}

func (w *writeRequest) prepare(ctx context.Context, k *known) (wire.Message, wire.Message, error) {
	w.epoch = k.group.Epoch
	if err := w.take(ctx); err != nil {
		return nil, nil, err
	}
	w.msg.Address = address(w.ref, k, w.under.session, w.chunk)
	w.msg.Seq, w.msg.Lowest, w.msg.Flags = w.seq, w.under.window.Lowest(), w.flags(w.msg.Flags)
	return &w.msg, nil, nil
}
