package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file supplies blocks for the repair of another replica. Only releases before 0.12.0 send
// Fetch and FetchIntact.

// fetchMax is the most data of a Fetch, in bytes.
const fetchMax = ashlar.IOMax

func fetchedKey(f *wire.Fetch) chunkstore.Key {
	return chunkstore.Key{Group: f.Group, Layer: f.Layer, Index: f.Chunk}
}

// handleFetch serves wire.Fetch.
func (s *Server) handleFetch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Fetch)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return answerFetch(t, r, m)
}

// handleFetchIntact serves wire.FetchIntact.
func (s *Server) handleFetchIntact(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FetchIntact)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	store, k := t.d.store, fetchedKey(&m.Fetch)
	if store.IsSuspect(k) || store.Unverified(m.Group) && !store.Has(k) {
		return nil, ashlar.E("fetch", ashlar.Stale, k.String(), errors.New("this replica may have lost unsynced writes, so it cannot be the source of a repair"))
	}
	return answerFetch(t, r, &m.Fetch)
}

// answerFetch reads the blocks that a primary asks for.
func answerFetch(t *replica, r *rpc.Request, m *wire.Fetch) (wire.Message, error) {
	if m.Len > fetchMax {
		return nil, ashlar.E("fetch", ashlar.Invalid, t.subject(), fmt.Errorf("the request for %d bytes of chunk data exceeds the size limit (a bug or version"+
			" mismatch in the sender)", m.Len))
	}
	if rec, _ := t.d.store.Group(m.Group); rec.LastInSync < m.Since {
		return nil, ashlar.E("fetch", ashlar.Stale, t.subject(), fmt.Errorf("this replica is outdated: it was last in sync in epoch %d of the placement group", rec.LastInSync))
	}
	k, rep := fetchedKey(m), &wire.FetchReply{}
	info, ok, err := t.d.store.Info(k)
	if err != nil {
		return nil, err
	}
	if ok {
		rep.ChunkSize, rep.Origin = info.ChunkSize, info.Origin
	}
	rep.States, rep.Sums, rep.Data, err = t.d.store.Export(k, m.Off, m.Len, r.Buffer(int(m.Len)))
	if err == nil {
		rep.End, err = t.d.store.End(k, m.Off, m.Len)
	}
	if err != nil {
		return nil, err
	}
	return rep, nil
}

// asSource answers a request for blocks by f.
func (s *Server) asSource(m *wire.ReadBlocks, f func(*chunkstore.Disk) (wire.Message, error)) (wire.Message, error) {
	if m.Epoch != 0 {
		return s.asSyncing(&wire.Attempt{Disk: m.Disk, Group: m.Group, Epoch: m.Epoch}, func(t *replica) (wire.Message, error) { return f(t.d.store) })
	}
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if d := l.disks[m.Disk]; d != nil {
		return f(d.store)
	}
	return nil, ashlar.E("read blocks", ashlar.NotReady, fmt.Sprintf("disk %d", m.Disk), errors.New("the disk is not in service on this node"))
}

func (s *Server) handleReadBlocks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadBlocks)
	if m.Epoch == 0 {
		return s.asSource(m, func(store *chunkstore.Disk) (wire.Message, error) { return chunkstore.InspectAsSource(store, m) })
	}
	return s.asSyncing(&wire.Attempt{Disk: m.Disk, Group: m.Group, Epoch: m.Epoch}, func(t *replica) (wire.Message, error) { return readMemberBlocks(t, m) })
}

// readMemberBlocks answers a ReadBlocks for a member of the group.
func readMemberBlocks(t *replica, m *wire.ReadBlocks) (*wire.Blocks, error) {
	if k := t.key(m.Chunk); m.ChunkSize != 0 { // the header is damaged here
		// A request for no blocks asks only for the repair. Any other still gets the bytes after a failure.
		if err := repairSourceHeader(t, k, m.Epoch); err != nil && m.Len == 0 {
			return nil, ashlar.E("repair chunk header", ashlar.Corrupt, k.String(), err)
		}
	}
	t.mu.Lock()
	serving := t.recovered && t.sm.Primary()
	t.mu.Unlock()
	out, err := chunkstore.InspectAsSource(t.d.store, m)
	if err != nil || !serving {
		return out, err
	}
	// Damage can leave a chunk suspect after the recovery. Clients read its valid blocks, so these are current (I-16).
	for i := range out.List {
		if b := &out.List[i]; b.State != chunkstore.Lost {
			b.Flags &^= wire.BlockSuspect
		}
	}
	return out, nil
}

// repairSourceHeader repairs a header that hides readable records. They may be the only proof of the last copy (I-16).
// The repair of a header never causes this call, so two damaged replicas do not call each other in a loop.
// It is no error if the chunk file is gone, or if the masters know no file with that layer.
func repairSourceHeader(t *replica, k chunkstore.Key, e ashlar.Epoch) error {
	if _, _, cause := t.d.store.Sums(k); chunkstore.FileGone(cause) {
		return nil
	} else if chunkstore.HeaderUnreadable(cause) {
		return cause
	}
	r := t.repairer(e)
	err := t.guarded(e, func() error { return r.Header(t.localJob(e), k) })
	if errors.Is(err, repair.ErrNoFile) {
		return nil
	}
	return err
}

func (s *Server) handleFindMovedBlocks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FindMovedBlocks)
	return s.asSource(&m.ReadBlocks, func(store *chunkstore.Disk) (wire.Message, error) {
		return &wire.ChunkKeysReply{Chunks: repair.FindMoved(store, m)}, store.Failed()
	})
}

func (s *Server) handleReadStack(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadStack)
	return s.asSource(&m.ReadBlocks, func(store *chunkstore.Disk) (wire.Message, error) {
		page := new(wire.LayerPage)
		if e, ok := store.Stacked(m.Group, m.Chunk.Layer); ok {
			page.Stacks = []wire.Stacked{e}
		}
		return page, store.Failed()
	})
}

func (s *Server) handleReadPowerLoss(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadPowerLoss)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) { return t.powerLoss.describe(), nil })
}

func (s *Server) handleReadTruncation(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadTruncation)
	return s.asSource(&m.ReadBlocks, func(store *chunkstore.Disk) (wire.Message, error) {
		t := store.LastTruncation(chunkstore.Key{Group: m.Group, Layer: m.Chunk.Layer, Index: m.Chunk.Index})
		return &t, store.Failed()
	})
}

func (s *Server) handleReadContentDigests(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadContentDigests)
	return s.asSource(&m.ReadBlocks, func(store *chunkstore.Disk) (wire.Message, error) {
		k := chunkstore.Key{Group: m.Group, Layer: m.Chunk.Layer, Index: m.Chunk.Index}
		return &wire.ContentDigests{Pages: chunkstore.StoredDigests(store, k)}, store.Failed()
	})
}

// handleChunkSums tells the stored checksums of a chunk, for scrubbing, after
// verifying its data against them: a block that is damaged is told as lost.
func (s *Server) handleChunkSums(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkSums)
	return s.asSource(&wire.ReadBlocks{Disk: m.Disk, Group: m.Group, Epoch: m.Epoch}, func(store *chunkstore.Disk) (wire.Message, error) {
		return verifiedSums(store, chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk})
	})
}

func verifiedSums(store *chunkstore.Disk, k chunkstore.Key) (wire.Message, error) {
	_, bad, err := store.Verify(k)
	if chunkstore.HeaderDamaged(err) {
		return &wire.ChunkSumsReply{Header: true}, nil
	}
	if err != nil {
		return nil, err
	}
	rep := &wire.ChunkSumsReply{}
	if info, ok, err := store.Info(k); err == nil && ok {
		rep.Origin = info.Origin
	}
	if rep.States, rep.Sums, err = store.Sums(k); err != nil {
		return nil, err
	}
	for _, r := range bad {
		for b := r.Off / ashlar.BlockSize; b < (r.Off+r.Len)/ashlar.BlockSize && int(b) < len(rep.States); b++ {
			rep.States[b] = chunkstore.Lost
		}
	}
	return rep, nil
}
