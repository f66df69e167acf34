package scrub

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A group's primary can change during a manual scrub. For example, a node that has caught up gets its
// groups back one by one, and a disk with much damage is drained. The chunkserver that began the scrub
// then has the new primary do the rest, and counts that work as its own.

const (
	// handoverRenewals is the number of lease renewals for which a primary works on one wire.ContinueScrub.
	handoverRenewals = 10
	// handoverTimeout limits the wait for the reply. A turn ends only between steps, which are slow on
	// a busy hard disk.
	handoverTimeout = 2 * time.Minute
)

var errGroupDeleted = errors.New("the placement group was deleted")

// runOnPrimary has the group's current primary scrub from a chunk on, and adds the work to c.
func (n *Node) runOnPrimary(ctx context.Context, group ashlar.PGID, from wire.ChunkKey, c *counts) (*wire.ScrubProgress, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if g := n.Primary(group); g != nil {
		return n.runLocally(ctx, g, from, c, func() bool { return true })
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	addr, err := n.primaryAddr(ctx, group)
	if err != nil {
		return nil, err
	}
	var rep wire.ScrubProgress
	if err := n.CallNode(ctx, addr, &wire.ContinueScrub{Group: group, From: from}, &rep); err != nil {
		return nil, fmt.Errorf("the new primary at %s cannot continue the scrub: %w", addr, err)
	}
	c.chunks.Add(rep.Chunks)
	c.bytes.Add(rep.Bytes)
	c.damaged.Add(rep.Damaged)
	c.repaired.Add(rep.Repaired)
	c.skipped.Add(rep.Skipped)
	return &rep, nil
}

// primaryAddr asks the masters for the address of a group's primary. This node may no longer have a
// replica of the group.
func (n *Node) primaryAddr(ctx context.Context, group ashlar.PGID) (string, error) {
	var rep wire.GroupsReply
	if err := n.CallLeader(ctx, &wire.GetGroups{Groups: []ashlar.PGID{group}}, &rep); err != nil {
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

// Continue scrubs a group for one turn, for its former primary.
func (n *Node) Continue(ctx context.Context, m *wire.ContinueScrub) (*wire.ScrubProgress, error) {
	g := n.Primary(m.Group)
	if g == nil {
		return nil, notServing(m.Group)
	}
	var c counts
	end := n.Clock.Now().Add(handoverRenewals * n.Renewal)
	rep, err := n.runLocally(ctx, g, m.From, &c, func() bool { return n.Clock.Now().Before(end) })
	if err != nil {
		return nil, err
	}
	rep.Chunks, rep.Bytes, rep.Skipped = c.chunks.Load(), c.bytes.Load(), c.skipped.Load()
	rep.Damaged, rep.Repaired = c.damaged.Load(), c.repaired.Load()
	return rep, nil
}
