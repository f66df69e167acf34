package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// asMember finds the seat that a primary's message is for; leave must follow.
func (s *Server) asMember(d ashlar.DiskID, g ashlar.PGID) (*life, *seat, error) {
	l, err := s.current()
	if err != nil {
		return nil, nil, err
	}
	t, err := l.member(d, g)
	if err != nil {
		l.leave()
		return nil, nil, err
	}
	return l, t, nil
}

// asMemberIn is asMember for a request that is valid in one epoch only.
func (s *Server) asMemberIn(d ashlar.DiskID, g ashlar.PGID, e ashlar.Epoch) (*life, *seat, error) {
	l, t, err := s.asMember(d, g)
	if err != nil {
		return nil, nil, err
	}
	if err := t.of(e); err != nil {
		l.leave()
		return nil, nil, err
	}
	return l, t, nil
}

// handleReplicate applies a write that the primary ordered.
func (s *Server) handleReplicate(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Replicate)
	l, t, err := s.asMember(m.Disk, m.Write.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	claim := chunkstore.Fresh
	if m.Write.Flags&replicaForce != 0 {
		claim = chunkstore.Ordered
	}
	m.Write.Flags &^= replicaForce
	if err := checkWrite(&m.Write); err != nil {
		return nil, err
	}
	for {
		wait := make(chan struct{})
		var verdict replication.Verdict
		var note *replication.Note
		t.step(nil, func(g *replication.Group) { verdict, note, err = g.Replicate(m, wait) })
		switch verdict {
		case replication.Refused:
			return nil, ashlar.E("replicate", ashlar.KindOf(err), t.subject(), nil)
		case replication.Do:
			if err = t.store(&m.Write, m.Write.Epoch, claim); damage(err) != nil {
				err = storeOverDamage(t, &m.Write, m.Write.Epoch)
			}
			t.step(nil, func(g *replication.Group) { g.NoteApplied(note, err) })
			close(wait)
			return nil, err
		case replication.Joined: // by a request that the primary gave up on
			select {
			case <-note.Wait.(chan struct{}):
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		if m.Write.Flags&wire.WriteSync != 0 {
			return nil, t.d.store.SyncLayer(t.group, m.Write.Layer)
		}
		return nil, nil
	}
}

// handleReplicaSync makes an object's data durable.
func (s *Server) handleReplicaSync(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReplicaSync)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return nil, t.d.store.SyncLayer(m.Group, m.Layer)
}

// handleReplicaCommit learns what is committed; with Committed 0 it only
// shows that this member is alive.
func (s *Server) handleReplicaCommit(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReplicaCommit)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t.step(nil, func(g *replication.Group) { g.Commit(m.Epoch, m.Committed) })
	return nil, t.of(m.Epoch) // in another epoch it learned nothing
}

// handleAdopt records a new epoch and hands over what is noted (I-4).
func (s *Server) handleAdopt(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Adopt)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if m.Group.Index(m.Disk) < 0 {
		return nil, ashlar.E("adopt", ashlar.Invalid, fmt.Sprintf("pg %d on disk %d", m.Group.ID, m.Disk), errors.New("the disk is not assigned to store a replica of this placement group"))
	}
	t := l.seat(seatKey{m.Disk, m.Group.ID}, true)
	if t == nil {
		return nil, ashlar.E("adopt", ashlar.NotReady, fmt.Sprintf("pg %d on disk %d", m.Group.ID, m.Disk), errors.New("the disk is not in service on this node"))
	}
	t.adopted(m.Group.Epoch)
	t.configure(m.Group)
	err = t.until(ctx, func(g *replication.Group) (bool, error) {
		if g.Epoch() != m.Group.Epoch {
			return false, ashlar.WrongEpoch
		}
		return g.Phase() >= replication.Following, nil
	})
	if err != nil {
		return nil, ashlar.E("adopt", ashlar.KindOf(err), t.subject(), err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Handover(), nil
}

// handleCatchup takes the primary's results and generations and, for a
// syncing member, answers what this one needs beyond chunks that changed.
func (s *Server) handleCatchup(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Catchup)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	rep := &wire.CatchupReply{}
	err = t.guarded(m.Epoch, func() (err error) {
		if m.Pass != 0 {
			if err := t.beginPass(ctx, m.Epoch, m.Pass); err != nil {
				return err
			}
			// Writes that change a part of a block need it from now on. What lies
			// below may be missing here still: a block completed by that is sent
			// again, since layers are copied in the order they were made in.
			if err := t.d.store.SetStacks(m.Group, m.Stacks); err != nil {
				return err
			}
			rep.Layers, rep.Known, rep.Mark = t.lacks(m.Gens)
			if rep.Whole, err = t.d.store.Unborn(m.Group); err != nil {
				return err
			}
			rep.Whole = append(rep.Whole, t.d.store.Incomplete(m.Group)...)
		}
		t.step(nil, func(g *replication.Group) {
			rep.Ranges = g.Flying()
			err = g.Resolve(m.Epoch, m.Inflight, m.Horizons)
		})
		rec, _ := t.d.store.Group(m.Group)
		rep.Since = rec.LastInSync
		addSuspects(t, rep)
		if len(rep.Whole) > wire.ChunkListMax { // too many to name: everything
			rep.Since, rep.Whole = 0, nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return rep, nil
}

// addSuspects asks for the data that a power loss may have damaged. A marked extent is named like a
// write in flight that has no session.
func addSuspects(t *seat, rep *wire.CatchupReply) {
	store := t.d.store
	for _, k := range store.Suspect(t.group) {
		extents := store.SuspectRanges(t.key(k))
		if !store.Unverified(t.group) || chunkstore.Size(extents) >= store.DataSize(t.key(k)) || len(rep.Ranges)+len(extents) > wire.InflightMax {
			rep.Whole = append(rep.Whole, k)
			continue
		}
		for _, r := range extents {
			rep.Ranges = append(rep.Ranges, wire.Inflight{Layer: k.Layer, Chunk: k.Index, Off: r.Off, Len: r.Len})
		}
	}
}

// lacks returns the objects whose generation is lower here: their cuts were
// missed, so that all that is left of them is to be copied. The generations
// are recorded when that is done. Known are those that had that generation
// when the mark was set.
func (t *seat) lacks(gens []wire.ObjectGen) (layers, known []ashlar.LayerID, m wire.CatchupMark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range gens {
		own := t.d.store.Generation(t.group, o.Layer)
		if o.Gen <= own {
			continue
		}
		t.lacking = append(t.lacking, o)
		if o.Gen == own+1 && t.d.store.HasOver(t.group, o.Layer) {
			continue // only its freeze was missed, which changes no data
		}
		layers = append(layers, o.Layer)
		if t.mark.knew[o.Layer] == o.Gen {
			known = append(known, o.Layer)
		}
	}
	return layers, known, t.mark.CatchupMark
}

func keyLess(a, b wire.ChunkKey) bool {
	return a.Layer < b.Layer || a.Layer == b.Layer && a.Index < b.Index
}

// handleCopy overwrites blocks by the primary's.
func (s *Server) handleCopy(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Copy)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return nil, t.inPass(m.Epoch, m.Pass, func() error { return t.storeCopy(m) })
}

// storeCopy carries out a Copy.
func (t *seat) storeCopy(m *wire.Copy) error {
	k := chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk}
	switch {
	case len(m.States) == 0 && !m.Replace:
		return t.d.store.SetOrigin(k, &m.Origin)
	case m.ChunkSize == 0 && !m.Replace:
		return receive(t, m, func() error { return t.d.store.MarkUnreadable(k, m.Epoch) })
	}
	return receive(t, m, func() error { return t.d.store.Import(k, m, m.Epoch) })
}

func (s *Server) handleStoreBlocks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.StoreBlocks)
	head := &wire.Copy{Epoch: m.Epoch, Pass: m.Pass, Layer: m.Chunk.Layer, Chunk: m.Chunk.Index, Done: m.Done, ChunkSize: m.Blocks.ChunkSize, Origin: m.Blocks.Origin}
	m.Blocks.Awaited = slices.DeleteFunc(m.Blocks.Awaited, func(d ashlar.DiskID) bool { return d == m.Disk })
	return s.asSyncing(&m.Attempt, func(t *seat) (wire.Message, error) {
		store := func() error { return t.d.store.Store(t.key(m.Chunk), &m.Blocks, m.Moved, m.Epoch) }
		return nil, t.inPass(m.Epoch, m.Pass, func() error { return receive(t, head, store) })
	})
}

// receive stores blocks from the primary, and notes the progress of a resynchronization.
func receive(t *seat, m *wire.Copy, store func() error) error {
	at := wire.ChunkKey{Layer: m.Layer, Index: m.Chunk}
	if m.Pass != 0 {
		err := t.announceCatchup(m.Epoch)
		if err == nil && !m.Replace && m.ChunkSize != 0 {
			err = t.wantsAll(t.key(at), m)
		}
		if err != nil {
			return err
		}
	}
	err := t.withRepair(t.job(t.d.number(), m.Epoch), m.Epoch, store)
	if err == nil && m.Pass != 0 {
		t.reached(m.Epoch, at, m.Done)
		t.received(len(m.Data))
	}
	return err
}

// wantsAll refuses, once, a part of a chunk whose header is damaged here: the
// catch-up then copies all of it, also what did not change.
func (t *seat) wantsAll(k chunkstore.Key, m *wire.Copy) error {
	info, ok, err := t.d.store.Info(k)
	if err != nil || !ok || !info.Damaged {
		return err
	}
	if err := t.d.store.RestoreHeader(k, m.ChunkSize, m.Origin, m.Epoch); err != nil {
		return err
	}
	t.unreached(wire.ChunkKey{Layer: k.Layer, Index: k.Index})
	return ashlar.E("copy", ashlar.Corrupt, k.String(), errors.New("the chunk header on this replica was damaged, so the whole chunk must be copied"))
}

// handleCatchupEnd makes everything received durable; what was suspect here
// has been replaced by the primary's.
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
	return nil, t.inPass(m.Epoch, m.Pass, func() error {
		t.mu.Lock()
		gens := t.lacking
		t.mu.Unlock()
		err := t.d.store.SetGenerations(m.Group, gens)
		if err != nil {
			return err
		}
		t.step(nil, func(g *replication.Group) { err = g.Caught(m.Epoch) })
		if err != nil {
			return err
		}
		for _, ck := range t.d.store.Suspect(m.Group) {
			t.d.store.ClearSuspect(chunkstore.Key{Group: m.Group, Layer: ck.Layer, Index: ck.Index})
		}
		t.d.store.SetVerified(m.Group)
		t.d.store.ConfirmInventory(m.Group)
		t.reached(m.Epoch, lastChunk, 0)
		t.mu.Lock()
		t.vetted = true
		t.mu.Unlock()
		return nil
	})
}

// handleChunkSums tells the stored checksums of a chunk, for scrubbing, after
// verifying its data against them: a block that is damaged is told as lost.
func (s *Server) handleChunkSums(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkSums)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	k := chunkstore.Key{Group: m.Group, Layer: m.Layer, Index: m.Chunk}
	_, bad, err := t.d.store.Verify(k)
	if chunkstore.HeaderDamaged(err) {
		return &wire.ChunkSumsReply{Header: true}, nil
	}
	if err != nil {
		return nil, err
	}
	rep := &wire.ChunkSumsReply{}
	if info, ok, err := t.d.store.Info(k); err == nil && ok {
		rep.Origin = info.Origin
	}
	if rep.States, rep.Sums, err = t.d.store.Sums(k); err != nil {
		return nil, err
	}
	for _, r := range bad {
		for b := r.Off / ashlar.BlockSize; b < (r.Off+r.Len)/ashlar.BlockSize && int(b) < len(rep.States); b++ {
			rep.States[b] = chunkstore.Lost
		}
	}
	return rep, nil
}
