package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/chunkserver/tier"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fullFor is how long a group refuses writes before it asks a full member again.
const fullFor = 2 * time.Second

// spaceGate refuses writes for which a replica has no space. It runs before a write is ordered, because
// every member must apply an ordered write, if necessary in its disk's reserve. It knows that another
// member is full only after that member has refused a write.
type spaceGate struct {
	t       *replica
	probing sync.Mutex // held by the one write that asks the members for their space
	until   clock.Time // until when a replica counts as full, or 0; t.mu guards it
}

// check refuses a write that does not fit, unless it has a space reservation.
func (g *spaceGate) check(ctx context.Context, w *wire.Write) error {
	t := g.t
	switch {
	case w.Flags&wire.WriteAllowed != 0:
		return nil
	case w.Flags&wire.WriteZero != 0: // it frees space, unless it creates a chunk file
		if t.d.store.Has(t.key(wire.ChunkKey{Layer: w.Layer, Index: w.Chunk})) || !g.isFull(ctx) && t.d.store.Fits(wire.SmallFileSpace) {
			return nil
		}
	case !g.isFull(ctx) && t.d.store.Fits(uint64(w.Len)):
		if throttle := throttleOf(t); throttle.Active() && g.hasTier() && !g.isAllocated(w) {
			return throttle.Wait(ctx, w.Len)
		}
		return nil
	case g.isAllocated(w):
		return nil
	}
	if hasTier := g.hasTier(); (hasTier || g.hasShardDisk()) && throttleOf(t).FreesSpace(hasTier) {
		return tier.ErrBacklog
	}
	return ashlar.E("write", ashlar.NoSpace, fmt.Sprintf("pg %d", t.group), errors.New("the disk that stores one of the replicas is full or out of inodes"))
}

// hasTier reports whether the group's idle chunks are encoded.
func (g *spaceGate) hasTier() bool {
	m, pool := g.t.l.shards.Map(), g.t.pool()
	return m != nil && slices.ContainsFunc(m.Policies, func(p wire.TierPolicy) bool { return p.Pool == pool && p.Mode == wire.TierEncode })
}

// hasShardDisk reports whether the disk of an in-sync replica also stores shards, of any pool.
func (g *spaceGate) hasShardDisk() bool {
	t := g.t
	m, disks := t.l.shards.Map(), append(t.peers(t.epoch()), t.d.number())
	return m != nil && slices.ContainsFunc(m.Disks, func(d wire.DiskAddr) bool { return slices.Contains(disks, d.Disk) })
}

// isAllocated reports whether a write changes only allocated blocks.
func (g *spaceGate) isAllocated(w *wire.Write) bool {
	held, err := g.t.d.store.Holds(chunkstore.Key{Group: g.t.group, Layer: w.Layer, Index: w.Chunk}, w.Off, w.Len)
	return err == nil && held
}

// isFull reports whether a replica was found full, and still is.
func (g *spaceGate) isFull(ctx context.Context) bool {
	t, until := g.t, g.fullUntil()
	if until == 0 || t.l.s.clk.Now().Before(until) {
		return until != 0
	}
	g.probing.Lock()
	defer g.probing.Unlock()
	if latest := g.fullUntil(); latest != until { // another write has probed meanwhile
		return latest != 0
	}
	e := t.epoch()
	for _, d := range t.peers(e) {
		if err := t.peer(d, e).call(ctx, &wire.MemberRoom{Disk: d}, nil); errors.Is(err, ashlar.NoSpace) {
			g.setFull()
			return true
		}
	}
	g.setFullUntil(0)
	return false
}

func (g *spaceGate) fullUntil() clock.Time {
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	return g.until
}

func (g *spaceGate) setFullUntil(at clock.Time) {
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	g.until = at
}

func (g *spaceGate) setFull() { g.setFullUntil(g.t.l.s.clk.Now().Add(fullFor)) }

// handleMemberRoom fails unless a member's disk has space for new data.
func (s *Server) handleMemberRoom(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	id := r.Msg.(*wire.MemberRoom).Disk
	l.mu.RLock()
	d := l.disks[id]
	l.mu.RUnlock()
	switch {
	case d == nil || d.failed() != nil:
		return nil, ashlar.NotReady
	case !d.store.Fits(ashlar.IOMax):
		return nil, ashlar.E("write", ashlar.NoSpace, d.path, nil)
	}
	return nil, nil
}

// retryWrite repeats an ordered write until the last in-sync replica has space for it. If another
// member is in sync, it returns the error, and the masters make that member the primary.
func (g *spaceGate) retryWrite(a *replication.Action, err error) error {
	t, ctx := g.t, g.t.job(a.Disk, a.Epoch)
	for parked := false; errors.Is(err, ashlar.NoSpace) && ctx.Err() == nil && len(t.peers(a.Epoch)) == 0; parked = true {
		if !parked {
			t.l.s.log.Error("a write is blocked because the last in-sync disk of its placement group is full; free some space on that disk", "group", t.group, "disk", t.d.path, "err", err)
			t.step(nil, func(sm *replication.Group) { sm.Park(a.Op) })
			writeOf(a.Op).parked = true
		}
		t.l.s.sleep(ctx, fullFor/2)
		g.setFull()
		err = storeAfterRepair(t, a.Op.Write, a.Epoch, chunkstore.Ordered)
	}
	return err
}

// reportReserve reports to each leader once how much space every disk keeps for reservations. A leader
// that does not know the message grants no reservations.
func (l *incarnation) reportReserve(ctx context.Context, term uint64) {
	if term == l.reserveTerm {
		return
	}
	m := &wire.ReportReserve{Session: l.session, Bytes: math.MaxUint64}
	for _, d := range l.present {
		m.Bytes = min(m.Bytes, d.store.Kept())
	}
	if err := l.s.cfg.Leader.Call(ctx, m, nil); err == nil || errors.Is(err, ashlar.Unsupported) {
		l.reserveTerm = term
	}
}

// reportSpace tells the leader the reserves and inodes of the disks, if it does not have these
// figures yet. A leader of an older release is asked once.
func (l *incarnation) reportSpace(ctx context.Context, term uint64) {
	m := &wire.ReportSpace{Session: l.session}
	for _, d := range l.present {
		u := d.size.Load()
		m.Disks = append(m.Disks, wire.DiskSpace{UUID: d.store.UUID(), Reserve: u.Reserve, Inodes: u.Inodes, FreeInodes: u.FreeInodes})
	}
	if last := &l.spaceReported; last.term == term && (last.unsupported || slices.Equal(last.disks, m.Disks)) {
		return
	}
	if err := l.s.cfg.Leader.Call(ctx, m, nil); err == nil || errors.Is(err, ashlar.Unsupported) {
		l.spaceReported = spaceReport{term: term, disks: m.Disks, unsupported: err != nil}
	}
}

// spaceReport is the last wire.ReportSpace that a leader answered.
type spaceReport struct {
	term        uint64
	disks       []wire.DiskSpace
	unsupported bool
}
