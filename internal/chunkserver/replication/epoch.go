package replication

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file starts an epoch: the replicas adopt it, and the primary ends the writes that were in flight (I-4).

// drained continues once the local disk has finished its writes. No write of an
// older epoch may follow the record of the new one.
func (g *Group) drained() {
	if g.applying > 0 {
		return
	}
	switch {
	case g.closing != nil && g.phase != Closed:
		g.phase = Closed
		g.abandon(g.closing)
	case g.phase == Recording:
		g.emit(Action{Kind: ActRecord, Epoch: g.cfg.Epoch})
	}
}

// Recorded reports that an epoch's configuration is durable here.
func (g *Group) Recorded(e ashlar.Epoch) {
	if e != g.cfg.Epoch || g.phase != Recording {
		return
	}
	g.next, g.committed, g.ranges = 0, 0, 0
	clear(g.notes)
	if g.announces != nil && g.announces() && g.cfg.Count(ashlar.InSync) < len(g.cfg.Members) {
		g.announcement = unannounced
	}
	if !g.Primary() {
		g.phase = Following
		g.abandon(ashlar.WrongEpoch)
		return
	}
	g.phase = Adopting
	g.union = g.union[:0]
	for i := range g.cfg.Members {
		m := &g.cfg.Members[i]
		bit := uint64(1) << i
		switch {
		case m.Disk == g.me:
			g.selfBit = bit
		case m.State != ashlar.Offline:
			g.targets = append(g.targets, target{disk: m.Disk, bit: bit, state: m.State, inc: m.Incarnation})
			g.emit(Action{Kind: ActAdopt, Disk: m.Disk, Epoch: e})
		}
	}
	g.adopted()
}

func (g *Group) target(d ashlar.DiskID) *target {
	for i := range g.targets {
		if g.targets[i].disk == d {
			return &g.targets[i]
		}
	}
	return nil
}

// HandedOver reports a member's answer to ActAdopt.
func (g *Group) HandedOver(d ashlar.DiskID, e ashlar.Epoch, h *wire.Handover) {
	t := g.target(d)
	if e != g.cfg.Epoch || g.phase < Adopting || g.phase == Closed || t == nil || t.handed {
		return
	}
	t.handed = true
	if t.state == ashlar.Syncing {
		if g.phase == Serving {
			g.attach(t)
		}
		return // what it noted itself it asks for in its catch-up
	}
	for _, z := range h.Horizons {
		g.mem.raise(z)
	}
	for i := range h.Inflight {
		if f := &h.Inflight[i]; f.Done {
			g.mem.keep(f)
		} else {
			g.union = append(g.union, *f)
		}
	}
	g.adopted()
}

// adopted begins to equalise the interrupted writes once every in-sync member has recorded the
// epoch, and the masters know of the change (I-4).
func (g *Group) adopted() {
	if g.phase != Adopting {
		return
	}
	for i := range g.targets {
		if t := &g.targets[i]; t.state == ashlar.InSync && !t.handed {
			return
		}
	}
	// An equalised write is finished, so a later epoch would find no change to announce.
	writes := g.interrupted()
	if len(writes) > 0 && !g.Announce() {
		return
	}
	g.phase, g.union = Equalising, g.union[:0]
	for _, f := range writes {
		g.ranges++
		g.applying++
		g.emit(Action{Kind: ActEqualise, Epoch: g.cfg.Epoch, Range: f})
	}
	g.equal()
}

// interrupted returns the writes that an in-sync member has in flight, and that will not be sent again.
func (g *Group) interrupted() (writes []wire.Inflight) {
	type key struct {
		s ashlar.SessionID
		q uint64
	}
	seen := map[key]bool{}
	for _, r := range g.mem.all() {
		if r.op == nil && r.fate == flying {
			seen[key{r.rec.Session, r.rec.Seq}] = true
			writes = append(writes, r.rec)
		}
	}
	for _, f := range g.union {
		// A write with a record here is sent again, or is finished. That a write is below its
		// session's horizon proves nothing, because the session may have given it up.
		k, s := key{f.Session, f.Seq}, g.mem.sessions[f.Session]
		if !seen[k] && (s == nil || s.recs[f.Seq] == nil) {
			writes = append(writes, f)
		}
		seen[k] = true
	}
	return writes
}

// Equalised reports that the content of a range is the same on every in-sync
// member. f says whether the write still counts as applied here.
func (g *Group) Equalised(e ashlar.Epoch, f *wire.Inflight) {
	g.applied()
	if e != g.cfg.Epoch || g.phase != Equalising {
		return
	}
	g.ranges--
	if s := g.mem.sessions[f.Session]; s != nil {
		if r := s.recs[f.Seq]; r != nil && r.op == nil && r.fate == flying {
			if r.rec.Applied = r.rec.Applied && f.Applied; r.rec.Applied {
				g.mem.finish(r)
			} else { // begun here, and cut short or undone by a repair
				r.fate = torn
				g.mem.torn++
			}
		}
	}
	g.equal()
}

func (g *Group) equal() {
	if g.ranges > 0 {
		return
	}
	g.phase = Resolving
	for i := range g.targets {
		if t := &g.targets[i]; t.state == ashlar.InSync {
			g.emit(Action{Kind: ActResolve, Disk: t.disk, Epoch: g.cfg.Epoch})
		}
	}
	g.resolve()
}

// Resolved reports that an in-sync member holds the same results as this one.
func (g *Group) Resolved(d ashlar.DiskID, e ashlar.Epoch) {
	t := g.target(d)
	if e != g.cfg.Epoch || g.phase != Resolving || t == nil {
		return
	}
	t.resolved = true
	g.resolve()
}

func (g *Group) resolve() {
	for i := range g.targets {
		if t := &g.targets[i]; t.state == ashlar.InSync && !t.resolved {
			return
		}
	}
	g.phase = Serving
	g.emit(Action{Kind: ActServe, Epoch: g.cfg.Epoch})
	for i := range g.targets {
		if t := &g.targets[i]; t.state == ashlar.InSync {
			t.attached = true
		}
	}
	// L-4: the writes in flight are sent again under this epoch.
	op := g.oldest
	g.oldest, g.newest = nil, nil
	for op != nil {
		next := op.next
		op.prev, op.next = nil, nil
		g.launch(op)
		op = next
	}
	held := g.held
	g.held = nil
	for _, op := range held {
		g.start(op)
	}
	for i := range g.targets {
		if t := &g.targets[i]; t.state == ashlar.Syncing && t.handed {
			g.attach(t)
		}
	}
	g.settle()
}
