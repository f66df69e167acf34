package chunkserver

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file connects package scrub to the chunkserver.

// scrubOverlap is the number of lease renewals for which a former primary still includes a group in
// a new manual scrub. The nodes start one after another, and the new primary may have started earlier.
const scrubOverlap = 6

func scrubNode(l *incarnation) *scrub.Node {
	s := l.s
	return &scrub.Node{
		Session: l.session, Renewal: l.every, Clock: s.clk, Log: s.log, CallLeader: s.cfg.Leader.Call, CallNode: s.cfg.RPC.Call,
		Primary: func(id ashlar.PGID) scrub.Group {
			if t := l.primary(id); t != nil && t.isPrimary() {
				return scrubGroup{t}
			}
			return nil
		},
		LogEvent: func(by wire.Actor, what string) {
			l.logEvent(wire.Event{Kind: wire.EventScrub, Subject: s.cfg.Name, What: what, By: by})
		},
	}
}

// handleScrub starts a manual scrub if asked to, and reports its progress.
func (s *Server) handleScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := *r.Msg.(*wire.Scrub)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if m.Start {
		q := scrub.Request{By: r.Peer.Actor(), Subject: "of all disks", Groups: func() map[ashlar.PGID]uint64 { return groupsToScrub(l, m.Disk) }}
		q.Shards = shardsToScrub(l, m.Disk)
		if m.Disk != 0 {
			q.Subject = fmt.Sprintf("of disk %d", m.Disk)
		}
		s.scrub.Start(l.ctx, scrubNode(l), q, l.spawn)
	}
	return s.scrub.Progress(), nil
}

// groupsToScrub counts the chunks of the groups that a chunkserver leads or has just handed over.
// Unless only is 0, it omits the groups that have no in-sync replica on that disk.
func groupsToScrub(l *incarnation, only ashlar.DiskID) map[ashlar.PGID]uint64 {
	groups, now := map[ashlar.PGID]uint64{}, l.s.clk.Now()
	for _, t := range l.all() {
		t.mu.Lock()
		leads := t.sm.Primary() || t.yielded != 0 && now.Sub(t.yielded) < scrubOverlap*l.every
		t.mu.Unlock()
		if m := t.memberOn(only); leads && t.d.failed() == nil && (only == 0 || m.Disk == only && m.State == ashlar.InSync) {
			totals, _ := t.d.store.Totals(t.group) // too low during a rebuild of the catalog
			groups[t.group] = totals.Chunks
		}
	}
	return groups
}

// handleContinueScrub scrubs a group for one turn, for its former primary.
func (s *Server) handleContinueScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	progress, err := scrubNode(l).Continue(l.ctx, r.Msg.(*wire.ContinueScrub))
	if err != nil {
		return nil, err
	}
	return progress, nil
}
