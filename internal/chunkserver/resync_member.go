package chunkserver

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the member's side of the requests in wire/chunkserver_resync.go.

const (
	// syncEvery is how much a member receives before it begins to sync it. Clients wait for the
	// sync of the rest at the end.
	syncEvery = 8 << 20
	// removesPerSync is the number of chunks whose removal is synced together.
	removesPerSync = 16
)

// asSyncing answers a request of a resync by f.
func (s *Server) asSyncing(a *wire.Attempt, f func(t *replica) (wire.Message, error)) (wire.Message, error) {
	l, t, err := s.asMemberIn(a.Disk, a.Group, a.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return f(t)
}

// inSteps answers a request that changes the replica. It calls step, which returns how many items it
// has carried out, until all n are done or stepTime is over.
func (s *Server) inSteps(a *wire.Attempt, n int, step func(t *replica, done int) (int, error)) (wire.Message, error) {
	return s.asSyncing(a, func(t *replica) (wire.Message, error) {
		done, began := 0, s.clk.Now()
		err := t.target.inPass(a.Epoch, a.Pass, func() error {
			for done < n && (done == 0 || s.clk.Now().Sub(began) < stepTime) {
				more, err := step(t, done)
				if err != nil {
					return err
				}
				done += more
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		return &wire.StepReply{Done: uint32(done)}, nil
	})
}

func (s *Server) handleGetChunkTotals(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return s.asSyncing(&r.Msg.(*wire.GetChunkTotals).Attempt, func(t *replica) (wire.Message, error) { return t.inventory.totals() })
}

func (s *Server) handleFindChunks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FindChunks)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		rep, began := new(wire.FindChunksReply), s.clk.Now()
		for _, k := range m.Chunks {
			if rep.Present = append(rep.Present, t.d.store.Has(t.key(k))); s.clk.Now().Sub(began) > stepTime {
				break
			}
		}
		return rep, t.d.store.Failed()
	})
}

func (s *Server) handleGetWrittenRegions(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.GetWrittenRegions)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		written, err := t.d.store.ChangedRegions(t.key(m.Chunk), 0)
		if errors.Is(err, ashlar.Corrupt) {
			written, err = []chunkstore.Region{{Len: ashlar.ChunkSizeMax}}, nil
		}
		return &wire.WrittenRegions{Written: flagRegions(nil, written)}, err
	})
}

func (s *Server) handleRemoveChunks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RemoveChunks)
	return s.inSteps(&m.Attempt, len(m.Chunks), func(t *replica, done int) (int, error) {
		n := min(len(m.Chunks)-done, removesPerSync)
		return n, t.target.removeChunks(m.Epoch, m.Chunks[done:done+n])
	})
}

func (s *Server) handleCopyBatch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.CopyBatch)
	data := m.Data
	return s.inSteps(&m.Attempt, len(m.Copies), func(t *replica, done int) (int, error) {
		b := &m.Copies[done]
		n := len(b.Sums) * ashlar.BlockSize
		if n > len(data) || len(b.States) == 0 || b.ChunkSize == 0 {
			return 0, ashlar.E("copy", ashlar.Invalid, t.subject(), errors.New("a chunk of the batch is incomplete (a bug or version mismatch in the sender)"))
		}
		err := t.target.storeCopy(&wire.Copy{
			Group: m.Group, Epoch: m.Epoch, Pass: m.Pass, Layer: b.Layer, Chunk: b.Index, ChunkSize: b.ChunkSize, Origin: b.Origin,
			Done: b.Off + uint32(len(b.States))*ashlar.BlockSize, Off: b.Off, End: b.End, States: b.States, Sums: b.Sums, Data: data[:n],
		})
		if data = data[n:]; done == len(m.Copies)-1 && len(m.Copies) >= backlogLayerChunks {
			t.target.syncReceived()
		}
		return 1, err
	})
}

func (s *Server) handleSyncCopies(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return s.asSyncing(&r.Msg.(*wire.SyncCopies).Attempt, func(t *replica) (wire.Message, error) {
		ctx, cancel := context.WithTimeout(ctx, stepTime)
		defer cancel()
		rep := new(wire.StepReply)
		select {
		case <-t.target.syncReceived():
			t.mu.Lock()
			if t.target.unsynced < syncEvery {
				rep.Done = 1
			}
			t.mu.Unlock()
		case <-ctx.Done():
		}
		return rep, t.d.store.Failed()
	})
}

func (s *Server) handleDigestLayers(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.DigestLayers)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		rep := new(wire.DigestLayersReply)
		for _, layers := range m.Ranges {
			rep.Digests = append(rep.Digests, t.d.store.LayerDigest(t.group, layers))
		}
		return rep, nil
	})
}

func (s *Server) handleListLayersIn(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListLayersIn)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		ranges := slices.DeleteFunc(m.Ranges, func(r wire.LayerRange) bool { return r.Last <= m.After })
		if len(ranges) > 0 {
			ranges[0].First = max(ranges[0].First, m.After+1)
		}
		rep := new(wire.ListLayersInReply)
		for rec := range t.inventory.layerRecords(ranges...) {
			if rep.Layers = append(rep.Layers, rec.Layer); len(rep.Layers) == listPage {
				break
			}
		}
		return rep, nil
	})
}

func (s *Server) handleRemoveLayerRecords(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RemoveLayerRecords)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		return nil, t.target.inPass(m.Epoch, m.Pass, func() error {
			t.target.forgetLayers(m.Layers)
			return t.d.store.RemoveLayerRecords(t.group, m.Layers)
		})
	})
}

func (s *Server) handleCatchup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Catchup)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	rep := &wire.CatchupReply{}
	err = t.guarded(m.Epoch, func() error { return t.target.catchup(ctx, m, rep) })
	if err != nil {
		return nil, err
	}
	return rep, nil
}

// handleCopy overwrites blocks by the primary's.
func (s *Server) handleCopy(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Copy)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return nil, t.target.inPass(m.Epoch, m.Pass, func() error { return t.target.storeCopy(m) })
}

func (s *Server) handleStoreBlocks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.StoreBlocks)
	m.Blocks.Awaited = slices.DeleteFunc(m.Blocks.Awaited, func(d ashlar.DiskID) bool { return d == m.Disk })
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		return nil, t.target.inPass(m.Epoch, m.Pass, func() error { return t.target.storeBlocks(m) })
	})
}

// handleCatchupEnd syncs the received data, which has replaced the suspect data
// on this replica.
func (s *Server) handleCatchupEnd(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.CatchupEnd)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if err := t.d.store.SyncGroup(m.Group); err != nil {
		return nil, err
	}
	return nil, t.target.inPass(m.Epoch, m.Pass, func() error { return t.target.finish(m.Epoch) })
}
