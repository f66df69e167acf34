package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// queueMax is the number of running and waiting requests at which a group refuses more.
const queueMax = 8192

// Address names a layer as a client knows it.
type Address struct {
	Epoch      ashlar.Epoch
	Layer      ashlar.LayerID
	Generation ashlar.Generation
}

// Write is a client's write to the range [Start, End) of one chunk.
type Write struct {
	Address
	Start, End uint64
	// Data is nil for a write of zeros. Otherwise the range touches at most 1 MiB of blocks.
	Data []byte
	// Receipt has the session, the write's number, and the lowest number that awaits a reply.
	protocol.Receipt
	// Retry says that an earlier attempt may have reached the group.
	Retry bool
	// Reserved says that the write has a space reservation.
	Reserved bool
}

// serve runs a request if this replica is the serving primary of an epoch. It holds a lock meanwhile, unless that is nil.
// It returns a result only if the replica was still the primary afterwards (I-6).
func (r *Replica) serve(epoch ashlar.Epoch, lock *protocol.Lock, f func(*term) error) (err error) {
	r.mu.Lock()
	t := r.term
	switch {
	case epoch < r.group.Epoch, epoch == r.group.Epoch && t == nil:
		err = ashlar.WrongEpoch
	case epoch > r.group.Epoch, t.sequencer == nil, t.resigned:
		err = ashlar.NotReady
	case t.order.Len() >= queueMax:
		err = ashlar.Overloaded
	}
	r.mu.Unlock()
	if err = cmp.Or(err, r.Host.Lease()); err != nil {
		return err
	}
	if lock == nil {
		err = f(t)
	} else {
		err = t.ordered(t.ctx, lock, func() error { return f(t) })
	}
	if t.over() {
		return ashlar.WrongEpoch
	}
	return cmp.Or(r.Host.Lease(), err)
}

// ordered runs f when no earlier request that conflicts with a lock is left.
func (t *term) ordered(ctx context.Context, l *protocol.Lock, f func() error) error {
	unlock, err := t.lock(ctx, &t.order, l)
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}

func (t *term) writable() error {
	if t.config.Count(ashlar.InSync) < t.Host.WriteMin() {
		return fmt.Errorf("%w: the group has too few in-sync replicas", ashlar.NotReady)
	}
	return nil
}

// record returns the record that a client's layer has, or that a write would give it (I-10).
func (t *term) record(a Address) (protocol.Layer, error) {
	l, err := t.Disk.Layer(a.Layer)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && (l.Tombstone || l.Generation > a.Generation || t.removed[a.Layer]) {
		err = ashlar.WrongGeneration
	}
	l.Family = cmp.Or(l.Family, a.Layer)
	return l, err
}

// blocks returns the whole blocks of a range, which must be within one chunk and have at most some bytes.
func blocks(layer ashlar.LayerID, start, end, most uint64) (extent.Span, error) {
	s := extent.Span{Layer: layer, Start: extent.RoundDown(start), End: extent.RoundUp(end)}
	if layer == 0 || start >= end || end > extent.Endless || extent.Chunk(start) != extent.Chunk(end-1) || s.End-s.Start > most {
		return s, fmt.Errorf("%w: the range [%d, %d) of layer %d is empty, crosses a chunk, or exceeds %d bytes", ashlar.Invalid, start, end, layer, most)
	}
	return s, nil
}

// Read fills dst with whole blocks, and returns their CRC-32C. It waits for overlapping writes (I-5). If no
// reachable disk has some blocks, the error is Corrupt and wraps a *store.Damage.
func (r *Replica) Read(a Address, position uint64, dst []byte) (crcs []uint32, err error) {
	span, err := blocks(a.Layer, position, position+uint64(len(dst)), extent.DataMax)
	if err != nil {
		return nil, err
	}
	err = r.serve(a.Epoch, &protocol.Lock{Spans: []extent.Span{span}, Shared: true}, func(t *term) (err error) {
		if _, err = t.record(a); err == nil {
			crcs, err = t.readIntact(a.Layer, position, dst)
		}
		return err
	})
	return crcs, err
}

func (t *term) readIntact(layer ashlar.LayerID, position uint64, dst []byte) ([]uint32, error) {
	crcs, lost, err := t.read(t.ctx, layer, position, dst)
	if len(lost) > 0 {
		return nil, cmp.Or(t.awaitImports(layer, lost[0]), error(ashlar.E("read", ashlar.Corrupt, fmt.Sprint("layer ", layer), &store.Damage{Positions: lost})))
	}
	return crcs, err
}

// Write returns when all in-sync replicas have applied a write (I-5). A retry takes effect once (I-7).
func (r *Replica) Write(w Write) error {
	most := uint64(ashlar.ChunkSizeMax)
	if w.Data != nil {
		most = extent.DataMax
	}
	span, err := blocks(w.Layer, w.Start, w.End, most)
	if err != nil || w.Session == 0 || w.Data != nil && uint64(len(w.Data)) != w.End-w.Start {
		return cmp.Or(err, fmt.Errorf("%w: the write has no session, or its data does not fit its range", ashlar.Invalid))
	}
	// A retry waits here for the attempt that is running.
	return r.serve(w.Epoch, &protocol.Lock{Spans: []extent.Span{span}}, func(t *term) (err error) {
		if err := cmp.Or(t.Host.Admit(w.Session), t.writable()); err != nil {
			return err
		}
		t.mu.Lock()
		outcome, crowded := t.results.Check(&w.Receipt, w.Retry), t.slots.Len() > 2*t.Limits.Results
		t.mu.Unlock()
		switch {
		case outcome == protocol.Applied:
			return nil
		case outcome == protocol.Unknown:
			return ashlar.OutcomeUnknown
		case crowded:
			t.report(Renew, 0, nil)
		}
		op := &protocol.Op{Receipt: w.Receipt}
		if op.Layer, err = t.record(w.Address); err == nil {
			op.Changes, err = t.wholeBlocks(&w)
		}
		if err == nil {
			err = t.checkRoom(op.Changes, w.Reserved)
		}
		if err != nil {
			return err
		}
		return t.replicate(op)
	})
}

// wholeBlocks returns the changes of a write. It completes partial blocks, so that a version has one content on all replicas.
func (t *term) wholeBlocks(w *Write) ([]protocol.Change, error) {
	head, _, err := t.splitBlock(w.Layer, w.Start)
	if err != nil {
		return nil, err
	}
	_, tail, err := t.splitBlock(w.Layer, w.End)
	return protocol.WriteChanges(extent.Span{Layer: w.Layer, Start: w.Start, End: w.End}, head, w.Data, tail), err
}

// splitBlock returns the bytes of a block before a position in it, and those after it that were ever written.
func (t *term) splitBlock(layer ashlar.LayerID, position uint64) (before, after []byte, err error) {
	start := extent.RoundDown(position)
	if start == position {
		return nil, nil, nil
	}
	block, end := make([]byte, extent.BlockSize), position
	visible, err := t.Disk.Visible(extent.Span{Layer: layer, Start: start, End: start + extent.BlockSize})
	if len(visible) > 0 && visible[0].Kind != extent.Zero {
		end = max(end, visible[0].End-uint64(visible[0].Pad))
		_, err = t.readIntact(layer, start, block)
	}
	return block[:position-start], block[position-start : end-start], err
}

// checkRoom fails with NoSpace unless all in-sync replicas can take some changes. A full disk takes overwrites from its reserve.
func (t *term) checkRoom(changes []protocol.Change, reserved bool) error {
	t.mu.Lock()
	full := slices.DeleteFunc(t.inSync(), func(p *peer) bool { return !p.full && p.disk != t.ID })
	t.mu.Unlock()
	if !t.Disk.Full() {
		full = full[1:]
	}
	if len(full) == 0 {
		return nil
	}
	bytes, overwrites := uint64(0), true
	for _, c := range changes {
		if c.Kind == protocol.PutData {
			own, err := t.scan(c.Covers(), extent.DataMax, protocol.ForComparing)
			if err != nil {
				return err
			}
			size := extent.RoundUp(c.End - c.Start)
			bytes, overwrites = bytes+size, overwrites && own.Bytes() == size && !slices.ContainsFunc(own.Runs, func(e extent.Extent) bool { return e.Kind == extent.Cold })
		}
	}
	for _, p := range full {
		if _, err := t.call(p, &protocol.Room{Link: p.link, Bytes: bytes, Reserve: reserved || overwrites}); errors.Is(err, ashlar.NoSpace) {
			return err
		}
	}
	return nil
}

// Sync makes all acknowledged writes durable on all in-sync replicas (I-8). It returns the last epoch at whose
// start unsynced writes may have been lost.
func (r *Replica) Sync(epoch ashlar.Epoch) (loss ashlar.Epoch, err error) {
	err = r.serve(epoch, nil, func(t *term) error {
		if err := t.writable(); err != nil {
			return err
		}
		loss = t.State().Loss
		return t.mark((*protocol.Sequencer).Marks, true)
	})
	return loss, err
}

// Yield ends the service of an epoch after the accepted requests, so that the masters can choose another primary at once (I-6).
func (r *Replica) Yield(epoch ashlar.Epoch) error {
	r.Drain()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.term == nil || r.group.Epoch != epoch {
		return ashlar.WrongEpoch
	}
	r.term.resigned = true
	return nil
}

// Drain returns when the requests have ended that the primary has accepted so far. A fence is in force then (I-7).
func (r *Replica) Drain() {
	r.mu.Lock()
	t := r.term
	r.mu.Unlock()
	if t != nil {
		_ = t.ordered(t.ctx, &protocol.Lock{}, func() error { return nil }) // the end of the term ends them too
	}
}
