package chunkserver

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleRuns answers where in a chunk data is.
func (s *Server) handleRuns(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Runs)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if m.Len == 0 || uint64(m.Off)+uint64(m.Len) > ashlar.ChunkSizeMax {
		return nil, ashlar.E("runs", ashlar.Invalid, fmt.Sprintf("pg %d", m.Group), fmt.Errorf("the request has an invalid range of %d bytes at offset %d in the chunk", m.Len, m.Off))
	}
	t, err := l.admit(ctx, r, &m.Address)
	if err != nil {
		return nil, err
	}
	return t.runs(ctx, m)
}

// runs finds the data ranges of a chunk under shared locks (I-5). It holds them until it has found the
// next chunk, because a merge could move chunks into a layer that was already searched.
func (t *replica) runs(ctx context.Context, m *wire.Runs) (*wire.RunsReply, error) {
	spans := []*replication.Span{span(m.Layer, m.Chunk, m.Off, m.Len, true)}
	if m.Than != 0 {
		spans = append(spans, span(m.Than, m.Chunk, m.Off, m.Len, true))
	}
	if err := t.lockAll(ctx, m.Epoch, spans); err != nil {
		return nil, err
	}
	defer t.unlockAll(spans)
	if err := t.layers.checkRead(&m.Address); err != nil {
		return nil, err
	}
	k := chunkstore.Key{Group: t.group, Layer: m.Layer, Index: m.Chunk}
	var regions []chunkstore.Region
	var err error
	if p := &t.postponed; p.active(m.Epoch) && (p.affectsFrom(m.Layer, m.Chunk) || p.affectsFrom(m.Than, m.Chunk)) {
		regions = []chunkstore.Region{{Off: m.Off, Len: m.Len}} // the client must not skip an unfilled hole (I-15)
	} else if m.Than != 0 {
		regions, err = t.d.store.Changed(k, m.Than, m.Off, m.Len)
	} else {
		regions, err = t.d.store.Runs(k, m.Off, m.Len)
	}
	if damage(err) != nil { // a damaged range is not a hole, and a read repairs it
		regions, err = []chunkstore.Region{{Off: m.Off, Len: m.Len}}, nil
	}
	if err != nil {
		return nil, err
	}
	rep := &wire.RunsReply{Next: ^uint32(0)}
	for _, x := range regions {
		rep.Starts, rep.Ends = append(rep.Starts, x.Off), append(rep.Ends, x.Off+x.Len)
	}
	if len(regions) == 0 {
		if err := t.layers.checkNotDeleted(m.Layer); err != nil {
			return nil, err
		}
		next, ok, err := nextWithRuns(t.d.store, m)
		if err != nil {
			return nil, err
		}
		if ok {
			rep.Next = next
		}
	}
	return rep, t.checkReadReply(&m.Address)
}

// nextWithRuns returns the first chunk after m.Chunk that may have data, or changes if m.Than is set.
func nextWithRuns(store *chunkstore.Disk, m *wire.Runs) (index uint32, ok bool, err error) {
	if m.Than != 0 {
		return store.NextChanged(m.Group, m.Layer, m.Than, m.Chunk)
	}
	return store.NextChunk(m.Group, m.Layer, m.Chunk)
}
