package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleRead answers a client's read.
func (s *Server) handleRead(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Read)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	defer l.serveClient(m.Group)()
	if m.Off%ashlar.BlockSize != 0 || m.Len%ashlar.BlockSize != 0 || m.Len == 0 || m.Len > ashlar.IOMax ||
		uint64(m.Off)+uint64(m.Len) > ashlar.ChunkSizeMax {
		return nil, ashlar.E("read", ashlar.Invalid, fmt.Sprintf("pg %d", m.Group), fmt.Errorf("the request has an invalid range of %d bytes at offset %d in the chunk", m.Len, m.Off))
	}
	t, err := l.admit(ctx, r, &m.Address)
	if err != nil {
		return nil, err
	}
	rep := &wire.ReadReply{}
	buf := r.Buffer(int(m.Len))
	if rep.Sums, rep.Zero, err = t.read(ctx, m, buf); err != nil {
		return nil, err
	}
	if !rep.Zero {
		rep.Data = buf
	}
	return rep, nil
}

// read reads under a shared span, so that it waits for writes in flight
// (I-5), and repairs what it finds damaged.
func (t *replica) read(ctx context.Context, m *wire.Read, buf []byte) (sums []uint32, zero bool, err error) {
	if p := &t.postponed; p.active(m.Epoch) && p.affects(chunkstore.Key{Group: t.group, Layer: m.Layer, Index: m.Chunk}) {
		if sums, err = readUnrepaired(ctx, t, m, buf[:m.Len]); err != nil {
			return nil, false, err
		}
		return sums, false, t.tells(&m.Address)
	}
	s := span(m.Layer, m.Chunk, m.Off, m.Len, true)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, false, err
	}
	sums, zero, err = t.readUnder(m, buf)
	t.unlock(s)
	if damage(err) != nil {
		sums, zero, err = t.readRepaired(ctx, m, buf)
		if errors.Is(err, ashlar.NoSpace) {
			zero = false
			sums, err = readUnrepaired(ctx, t, m, buf[:m.Len])
		}
	}
	if err != nil {
		return nil, false, err
	}
	return sums, zero, t.tells(&m.Address)
}

// readUnder reads under a span that the caller holds.
func (t *replica) readUnder(m *wire.Read, buf []byte) (sums []uint32, zero bool, err error) {
	if err := t.gateRead(&m.Address); err != nil {
		return nil, false, err
	}
	k := chunkstore.Key{Group: t.group, Layer: m.Layer, Index: m.Chunk}
	if sums, zero, err = t.d.store.Read(k, m.Off, m.Len, buf); err == nil && zero {
		err = t.gateHole(m.Layer)
	}
	return sums, zero, err
}

func (t *replica) gateRead(a *wire.Address) error {
	if a.Gen < t.generation(a.Layer, a.Chunk) {
		return ashlar.WrongGeneration // I-10
	}
	if a.Gen > 1 {
		t.mu.Lock()
		t.noteCut(a.Layer, a.Gen)
		t.mu.Unlock()
	}
	return nil
}

// gateHole is gateRead of a layer that has nothing where it was looked at: if it was deleted
// the file has another, or is gone itself.
func (t *replica) gateHole(l ashlar.LayerID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isDeleted(l) {
		return ashlar.WrongGeneration
	}
	return nil
}

// readRepaired repairs the damaged blocks of a read while writes wait, and reads
// again.
func (t *replica) readRepaired(ctx context.Context, m *wire.Read, buf []byte) (sums []uint32, zero bool, err error) {
	s := span(m.Layer, m.Chunk, m.Off, m.Len, false)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, false, err
	}
	defer t.unlock(s)
	err = t.execute(m.Epoch, func() (err error) {
		sums, zero, err = t.readUnder(m, buf)
		return err
	})
	return sums, zero, err
}

// readUnrepaired reads damaged blocks from the other replicas, because this disk has no space for their repair (I-16).
func readUnrepaired(ctx context.Context, t *replica, m *wire.Read, buf []byte) (sums []uint32, err error) {
	s := span(m.Layer, m.Chunk, m.Off, m.Len, false)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, err
	}
	defer t.unlock(s)
	if err := t.gateRead(&m.Address); err != nil {
		return nil, err
	}
	k := chunkstore.Key{Group: t.group, Layer: m.Layer, Index: m.Chunk}
	read := func() error {
		return t.postponed.read(t.job(t.d.number(), m.Epoch), t.repairer(m.Epoch), k, m.Off, buf)
	}
	if err := t.guarded(m.Epoch, read); err != nil {
		return nil, err
	}
	for p := range slices.Chunk(buf, ashlar.BlockSize) {
		sums = append(sums, checksum.Of(p))
	}
	return sums, t.gateHole(m.Layer)
}

// guarded runs a change of the local disk that is not a write of the group:
// no newer epoch is recorded before it ended.
func (t *replica) guarded(e ashlar.Epoch, f func() error) error {
	if err := t.enter(e); err != nil {
		return err
	}
	defer t.exit()
	return f()
}

// tells returns nil when a client may be told what was read. Once its session is fenced
// others may have changed the file (I-7).
func (t *replica) tells(a *wire.Address) error {
	if t.l.fenced(a.Session) {
		return ashlar.NoSession
	}
	return t.still(a.Epoch)
}

// still tells whether an answer read in an epoch may be sent (I-6): the lease
// is checked after the data was read.
func (t *replica) still(e ashlar.Epoch) error {
	if err := t.leased(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.sm.Answers(e) {
		return ashlar.WrongEpoch
	}
	return nil
}
