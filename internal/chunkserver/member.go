package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// asMember finds the replica that a primary's message is for; leave must follow.
func (s *Server) asMember(d ashlar.DiskID, g ashlar.PGID) (*incarnation, *replica, error) {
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
func (s *Server) asMemberIn(d ashlar.DiskID, g ashlar.PGID, e ashlar.Epoch) (*incarnation, *replica, error) {
	l, t, err := s.asMember(d, g)
	if err != nil {
		return nil, nil, err
	}
	if err := t.checkEpoch(e); err != nil {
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
			if err = storeAfterRepair(t, &m.Write, m.Write.Epoch, claim); damage(err) != nil {
				err = storeOverDamage(t, &m.Write, m.Write.Epoch)
			}
			err = unavailableAsDamage(t, err)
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
	return nil, t.checkEpoch(m.Epoch) // in another epoch it learned nothing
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
	t := l.replica(replicaKey{m.Disk, m.Group.ID}, true)
	if t == nil {
		return nil, ashlar.E("adopt", ashlar.NotReady, fmt.Sprintf("pg %d on disk %d", m.Group.ID, m.Disk), errors.New("the disk is not in service on this node"))
	}
	t.noteAdoption(m.Group.Epoch)
	t.configure(m.Group)
	err = t.until(ctx, func(g *replication.Group) (bool, error) {
		if g.Epoch() != m.Group.Epoch {
			return false, ashlar.WrongEpoch
		}
		return g.Phase() >= replication.Following && g.Phase() != replication.Closed, nil
	})
	if err != nil {
		return nil, ashlar.E("adopt", ashlar.KindOf(err), t.subject(), err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Handover(), nil
}
