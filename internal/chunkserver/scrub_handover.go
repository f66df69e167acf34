package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A group's primary can change during a manual scrub. For example, a node that has caught up gets its
// groups back one by one, and a disk with much damage is drained. The chunkserver that began the scrub
// then has the new primary do the rest, and counts that work as its own.

const (
	// handoverTurn is the number of lease renewals for which a primary works on one wire.ContinueScrub.
	handoverTurn = 10
	// handoverTimeout limits the wait for the reply. A turn ends only between steps, which are slow on
	// a busy hard disk.
	handoverTimeout = 2 * time.Minute
)

var errGroupDeleted = errors.New("the placement group was deleted")

// scrubOnPrimary has the group's current primary scrub from a chunk on, and adds the work to counts.
func (l *life) scrubOnPrimary(group ashlar.PGID, from wire.ChunkKey, counts *scrubCounts) (*wire.ScrubProgress, error) {
	if err := l.ctx.Err(); err != nil {
		return nil, err
	}
	if t := l.primary(group); t != nil && t.isPrimary() {
		return t.scrubFrom(from, counts, func() bool { return true })
	}
	ctx, cancel := context.WithTimeout(l.ctx, handoverTimeout)
	defer cancel()
	addr, err := l.primaryAddr(ctx, group)
	if err != nil {
		return nil, err
	}
	var rep wire.ScrubProgress
	if err := l.s.cfg.RPC.Call(ctx, addr, &wire.ContinueScrub{Group: group, From: from}, &rep); err != nil {
		return nil, fmt.Errorf("the new primary at %s cannot continue the scrub: %w", addr, err)
	}
	counts.chunks.Add(rep.Chunks)
	counts.bytes.Add(rep.Bytes)
	counts.damaged.Add(rep.Damaged)
	counts.repaired.Add(rep.Repaired)
	counts.skipped.Add(rep.Skipped)
	return &rep, nil
}

// primaryAddr asks the masters for the address of a group's primary. This node may no longer have a
// replica of the group.
func (l *life) primaryAddr(ctx context.Context, group ashlar.PGID) (string, error) {
	var rep wire.GroupsReply
	if err := l.s.cfg.Leader.Call(ctx, &wire.GetGroups{Groups: []ashlar.PGID{group}}, &rep); err != nil {
		return "", err
	}
	if len(rep.Groups) == 0 {
		return "", errGroupDeleted
	}
	g := &rep.Groups[0]
	i := g.Primary()
	if i < 0 || g.Members[i].Incarnation == 0 {
		return "", errors.New("the placement group has no primary that is up")
	}
	return g.Members[i].Addr, nil
}

// handleContinueScrub scrubs a group for one turn, for its former primary.
func (s *Server) handleContinueScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ContinueScrub)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t := l.primary(m.Group)
	if t == nil {
		return nil, ashlar.E("scrub", ashlar.NotReady, fmt.Sprintf("pg %d", m.Group), errNotServing)
	}
	var counts scrubCounts
	end := s.clk.Now().Add(handoverTurn * l.every)
	rep, err := t.scrubFrom(m.From, &counts, func() bool { return s.clk.Now().Before(end) })
	if err != nil {
		return nil, err
	}
	rep.Chunks, rep.Bytes, rep.Skipped = counts.chunks.Load(), counts.bytes.Load(), counts.skipped.Load()
	rep.Damaged, rep.Repaired = counts.damaged.Load(), counts.repaired.Load()
	return rep, nil
}
