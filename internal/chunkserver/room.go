package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A write that was ordered is made on every member, on a full disk in its reserve. So
// what has no room is refused before: as far as is known here, which is exact for the
// primary's own disk, and for a member's after it was found full once.

// fullFor is how long a group refuses writes after a member had no room, before that is
// asked again.
const fullFor = 2 * time.Second

// room refuses a write that has no room, unless some was set aside for it.
func (t *replica) room(ctx context.Context, w *wire.Write) error {
	switch {
	case w.Flags&wire.WriteAllowed != 0:
		return nil
	case w.Flags&wire.WriteZero != 0: // it frees space, unless it creates a chunk file
		if t.d.store.Has(t.key(wire.ChunkKey{Layer: w.Layer, Index: w.Chunk})) || !t.full(ctx) && t.d.store.Fits(wire.SmallFileSpace) {
			return nil
		}
	case !t.full(ctx) && t.d.store.Fits(uint64(w.Len)) || t.holds(w):
		return nil
	}
	return ashlar.E("write", ashlar.NoSpace, fmt.Sprintf("pg %d", t.group), errors.New("the disk that stores one of the replicas is full or out of inodes"))
}

// holds tells whether the blocks that a write changes have room already.
func (t *replica) holds(w *wire.Write) bool {
	held, err := t.d.store.Holds(chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}, w.Off, w.Len)
	return err == nil && held
}

// full tells whether a member was found full, and has no room still.
func (t *replica) full(ctx context.Context) bool {
	now := t.l.s.clk.Now()
	until := t.fullUntil()
	if until == 0 || now.Before(until) {
		return until != 0
	}
	t.asking.Lock()
	defer t.asking.Unlock()
	if again := t.fullUntil(); again != until { // somebody has asked meanwhile
		return again != 0
	}
	e := t.epoch()
	for _, d := range t.peers(e) {
		if err := t.call(ctx, d, e, &wire.MemberRoom{Disk: d}, nil); errors.Is(err, ashlar.NoSpace) {
			t.setFull()
			return true
		}
	}
	t.setFullUntil(0)
	return false
}

func (t *replica) fullUntil() clock.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.noRoom
}

func (t *replica) setFullUntil(at clock.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noRoom = at
}

func (t *replica) setFull() { t.setFullUntil(t.l.s.clk.Now().Add(fullFor)) }

// handleMemberRoom tells a primary whether a member's disk has room for new data.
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

// awaitRoom applies a write that was ordered before the disk was found full, as
// soon as there is room, while no other member is in-sync. If one is, the
// failure is for the masters to hear: the other is primary then.
func (t *replica) awaitRoom(a *replication.Action, err error) error {
	ctx := t.job(a.Disk, a.Epoch)
	for told := false; errors.Is(err, ashlar.NoSpace) && ctx.Err() == nil && len(t.peers(a.Epoch)) == 0; told = true {
		if !told {
			t.l.s.log.Error("a write is blocked because the last in-sync disk of its placement group is full; free some space on that disk", "group", t.group, "disk", t.d.path, "err", err)
			t.step(nil, func(g *replication.Group) { g.Park(a.Op) })
			a.Op.Wait.(*waiter).parked = true
		}
		t.l.s.sleep(ctx, fullFor/2)
		t.setFull()
		err = t.store(a.Op.Write, a.Epoch, chunkstore.Ordered)
	}
	return err
}

// reportReserve tells each leader once how much every disk keeps for what clients have
// closed and not written. One that does not know the message lets them have nothing so.
func (l *incarnation) reportReserve(ctx context.Context, term uint64) {
	if term == l.reserveTold {
		return
	}
	m := &wire.ReportReserve{Session: l.session, Bytes: math.MaxUint64}
	for _, d := range l.present {
		m.Bytes = min(m.Bytes, d.store.Kept())
	}
	if err := l.s.cfg.Leader.Call(ctx, m, nil); err == nil || errors.Is(err, ashlar.Unsupported) {
		l.reserveTold = term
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
