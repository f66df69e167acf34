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

// clientRead is one read on the primary.
type clientRead struct {
	t *replica
	*wire.Read
	buf []byte // receives the data
}

func (m clientRead) key() chunkstore.Key {
	return chunkstore.Key{Group: m.t.group, Layer: m.Layer, Index: m.Chunk}
}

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
	if rep.Sums, rep.Zero, err = (clientRead{t, m, buf}).run(ctx); err != nil {
		return nil, err
	}
	if !rep.Zero {
		rep.Data = buf
	}
	return rep, nil
}

// run reads under a shared lock, so that it waits for writes in flight (I-5). It repairs any damage.
func (m clientRead) run(ctx context.Context) (sums []uint32, zero bool, err error) {
	t := m.t
	if p := &t.postponed; p.active(m.Epoch) && p.affects(m.key()) {
		if sums, err = m.readUnrepaired(ctx); err != nil {
			return nil, false, err
		}
		return sums, false, t.checkReadReply(&m.Address)
	}
	s := span(m.Layer, m.Chunk, m.Off, m.Len, true)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, false, err
	}
	sums, zero, err = m.readLocked()
	t.unlock(s)
	if damage(err) != nil {
		sums, zero, err = m.readRepaired(ctx)
		if errors.Is(err, ashlar.NoSpace) {
			zero = false
			sums, err = m.readUnrepaired(ctx)
		}
	}
	if err != nil {
		return nil, false, err
	}
	return sums, zero, t.checkReadReply(&m.Address)
}

// readLocked reads the local disk. The caller has locked the range.
func (m clientRead) readLocked() (sums []uint32, zero bool, err error) {
	t := m.t
	if err := t.layers.checkRead(&m.Address); err != nil {
		return nil, false, err
	}
	if sums, zero, err = t.d.store.Read(m.key(), m.Off, m.Len, m.buf); err == nil && zero {
		err = t.layers.checkNotDeleted(m.Layer)
	}
	return sums, zero, err
}

// readRepaired reads blocks of which some are damaged. A disk that fails all reads takes no repair, and stays
// in service until a write fails. The blocks then come from the other in-sync replicas (I-16).
func (m clientRead) readRepaired(ctx context.Context) (sums []uint32, zero bool, err error) {
	sums, zero, err = m.repairAndRead(ctx)
	if ashlar.KindOf(err) != ashlar.Corrupt || len(m.t.peers(m.Epoch)) == 0 {
		return sums, zero, err
	}
	sums, remoteErr := m.readUnrepaired(ctx)
	if errors.Is(remoteErr, ashlar.NoSpace) { // they lack the blocks too
		return nil, false, err
	}
	return sums, false, remoteErr
}

// repairAndRead repairs the damaged blocks of a read while writes wait, and reads again.
func (m clientRead) repairAndRead(ctx context.Context) (sums []uint32, zero bool, err error) {
	t := m.t
	s := span(m.Layer, m.Chunk, m.Off, m.Len, false)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, false, err
	}
	defer t.unlock(s)
	err = t.execute(m.Epoch, func() (err error) {
		sums, zero, err = m.readLocked()
		return err
	})
	return sums, zero, err
}

// readUnrepaired reads damaged blocks from the other replicas, because this disk cannot store their repair (I-16).
func (m clientRead) readUnrepaired(ctx context.Context) (sums []uint32, err error) {
	t, buf := m.t, m.buf[:m.Len]
	s := span(m.Layer, m.Chunk, m.Off, m.Len, false)
	if err := t.lock(ctx, m.Epoch, s); err != nil {
		return nil, err
	}
	defer t.unlock(s)
	if err := t.layers.checkRead(&m.Address); err != nil {
		return nil, err
	}
	read := func() error {
		return t.postponed.read(t.localJob(m.Epoch), t.repairer(m.Epoch), m.key(), m.Off, buf)
	}
	if err := t.guarded(m.Epoch, read); err != nil {
		return nil, err
	}
	for p := range slices.Chunk(buf, ashlar.BlockSize) {
		sums = append(sums, checksum.Of(p))
	}
	return sums, t.layers.checkNotDeleted(m.Layer)
}
