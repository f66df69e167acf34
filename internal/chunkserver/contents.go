package chunkserver

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The handlers in this file describe the disks to a master that reconciles older metadata with them.
// They change nothing and need no registration.

// chunkPageTime bounds the time that one page of chunks takes to read.
const chunkPageTime = 5 * time.Second

func (s *Server) handleGetNodeContents(context.Context, *rpc.Request) (wire.Message, error) {
	out := &wire.NodeContents{Name: s.cfg.Name, UUID: s.id.uuid, Addr: s.cfg.Addr, Rack: s.cfg.Rack, Term: s.term.Load()}
	if l := s.incarnation.Load(); l != nil {
		out.Serving = l.lease.valid()
	}
	if s.cfg.Ring != nil {
		out.Trust = *s.cfg.Ring.Trust()
		out.Trust.GrantKey, out.Trust.OtherGrantKey = nil, nil
	}
	_, open := s.positions()
	for _, w := range open {
		if !w.works() {
			continue
		}
		d := wire.DiskContents{History: w.store.History(), Position: w.position.get()}
		d.UUID, d.Path, d.Labels = w.store.UUID(), w.store.Dir(), w.store.Labels()
		d.Owner, d.Life, d.Chunks = w.store.Owner(), w.store.Life(), w.store.Chunks()
		for _, r := range w.store.Groups() {
			d.Replicas = append(d.Replicas, wire.Replica{Config: r.Config, LastInSync: r.LastInSync, Unverified: w.store.Unverified(r.Config.ID)})
		}
		out.Disks = append(out.Disks, d)
	}
	out.Wall = s.clk.Wall()
	return out, nil
}

func (s *Server) handleListRebuiltGroups(_ context.Context, r *rpc.Request) (wire.Message, error) {
	w, err := s.workingDisk(r.Msg.(*wire.ListRebuiltGroups).Disk)
	if err != nil {
		return nil, err
	}
	out := new(wire.RebuiltGroups)
	for _, g := range w.store.Groups() {
		if chunkstore.MayLackChunks(w.store, g.Config.ID) {
			out.Groups = append(out.Groups, g.Config.ID)
		}
	}
	return out, nil
}

func (s *Server) handleListLayers(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListLayers)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	return w.store.LayerPage(m.Group, int(m.From)), nil
}

func (s *Server) handleListChunks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListChunks)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	out, began := new(wire.ChunkPage), s.clk.Now()
	for from := m.From; len(out.Chunks) == 0; {
		keys, err := w.store.Keys(m.Group, from, wire.ChunkPageMax)
		if err != nil || len(keys) == 0 {
			return out, err
		}
		for _, k := range keys {
			if summary, ok := w.store.Summary(chunkstore.Key{Group: m.Group, Layer: k.Layer, Index: k.Index}); ok {
				out.Chunks = append(out.Chunks, summary)
			}
			if from = (wire.ChunkKey{Layer: k.Layer, Index: k.Index + 1}); s.clk.Now().Sub(began) > chunkPageTime {
				break
			}
		}
	}
	return out, w.store.Failed()
}

func (s *Server) handleGetContentEnd(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.GetContentEnd)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	k := chunkstore.Key{Group: m.Group, Layer: m.Chunk.Layer, Index: m.Chunk.Index}
	summary, _ := w.store.Summary(k)
	return &wire.ContentEnd{End: w.store.ContentEnd(k), Modified: summary.Modified}, nil
}

func (s *Server) handleGetContentEpoch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.GetContentEpoch)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	return &wire.ContentEpoch{Epoch: w.store.ContentEpoch(chunkstore.Key{Group: m.Group, Layer: m.Chunk.Layer, Index: m.Chunk.Index})}, nil
}
