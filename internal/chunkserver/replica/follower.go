package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// link is a replica's side of a protocol.Link. Its changes start only while ctx is live.
type link struct {
	*Replica
	id     protocol.Link
	config ashlar.Group
	ctx    context.Context
	cancel context.CancelFunc

	// Replica.mu guards these.
	joined    bool
	committed uint64
	applied   map[uint64]bool // the operations after committed

	// obsolete has the layers that the primary lacks, by family. A missed merge has left its blocks there.
	// The primary sends one request at a time that uses it.
	obsolete map[ashlar.LayerID][]ashlar.LayerID
	// These belong to the first comparison after an import, whose requests come one at a time too.
	inventory   []protocol.Entry
	unconfirmed []extent.Span
}

// Handle executes a request of another replica.
func (r *Replica) Handle(request protocol.Request) (*protocol.Reply, error) {
	var reply protocol.Reply
	var err error
	switch m := request.(type) {
	case *protocol.Open:
		err = r.open(m, &reply)
	case *protocol.Fetch:
		reply.Blocks, err = r.answer(m)
	case protocol.Linked:
		var l *link
		if l, err = r.currentLink(m.LinkID()); err == nil {
			err = l.handle(m, &reply)
		}
	}
	if err != nil {
		return nil, err
	}
	reply.Full = r.Disk.Full()
	return &reply, nil
}

func (r *Replica) currentLink(id protocol.Link) (*link, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link == nil || r.link.id != id {
		return nil, ashlar.WrongEpoch
	}
	return r.link, nil
}

func (r *Replica) open(m *protocol.Open, reply *protocol.Reply) error {
	// After a restart, only the masters can say which epochs are over (I-4).
	r.mu.Lock()
	configured := r.group.Epoch != 0
	r.mu.Unlock()
	if !configured {
		return ashlar.NotReady
	}
	r.Configure(m.Config)
	l := &link{Replica: r, id: protocol.Link{Epoch: m.Config.Epoch, Attempt: m.Attempt}, config: m.Config, applied: map[uint64]bool{}}
	r.mu.Lock()
	if r.closed || r.group.Epoch != l.id.Epoch || r.link != nil && r.link.id.Attempt >= m.Attempt {
		r.mu.Unlock()
		return ashlar.WrongEpoch
	}
	if r.link != nil {
		r.link.cancel()
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	r.link = l
	r.mu.Unlock()
	return r.exclusive(l.ctx, nil, func() error {
		reply.State, reply.Results = r.State(), r.cloneResults()
		return nil
	})
}

func (l *link) handle(request protocol.Linked, reply *protocol.Reply) (err error) {
	switch m := request.(type) {
	case *protocol.Apply:
		if err = l.mark(m.Marks); err == nil {
			err = l.apply(m.Op)
		}
	case *protocol.Mark:
		if err = l.mark(m.Marks); err == nil && m.Sync {
			err = l.Disk.Sync()
		}
	case *protocol.Room:
		claim := store.Fresh
		if m.Reserve {
			claim = store.Ordered
		}
		err = l.Disk.MakeRoom(m.Bytes, claim)
	case *protocol.List:
		err = l.list(m, reply)
	case *protocol.Scan:
		reply.Piece, err = l.piece(m.Span, m.Purpose, noLimit)
	case *protocol.Compare:
		err = l.compare(m, reply)
	case *protocol.Prepare:
		if err = l.finish(m.Unfinished); err == nil {
			err = l.changeResults(l.ctx, m.Loss, func(own *protocol.Results) { own.Doubt(m.Results) })
		}
	case *protocol.Move:
		err = l.move(m)
	case *protocol.Copy:
		err = l.copy(m, reply)
	case *protocol.Stripes:
		var stripes map[string]uint64
		stripes, err = l.Disk.Stripes()
		reply.Stripes = slices.Sorted(maps.Keys(stripes))
	case *protocol.Join:
		err = l.join(m)
	case *protocol.Inventory:
		err = l.listInventory(m, reply)
	case *protocol.Import:
		for i := 0; i < len(m.Layers) && l.Old != nil && !reply.More && err == nil; i++ {
			reply.More, err = l.Old.Import(m.Layers[i])
		}
	case *protocol.Check:
		err = l.check(m, reply)
	case *protocol.Rebase:
		err = l.rebase(m)
	default:
		err = fmt.Errorf("%w: the request %T", ashlar.Unsupported, m)
	}
	return err
}

// mark stores marks that are news. A syncing replica keeps its old ones until it joins.
func (l *link) mark(m protocol.Marks) error {
	l.mu.Lock()
	if m.Committed.Op > l.committed {
		l.committed = m.Committed.Op
		maps.DeleteFunc(l.applied, func(op uint64, _ bool) bool { return op <= l.committed })
	}
	news := l.joined && l.state.Behind(m)
	l.mu.Unlock()
	if !news {
		return nil
	}
	return l.exclusive(l.ctx, []extent.Span{protocol.StateSpan}, func() error {
		if s := l.State(); s.Behind(m) {
			return l.save(Edit{Forget: m.Forget}, s.Advanced(m), nil)
		}
		return nil
	})
}

// apply applies an operation of the link's term once.
func (l *link) apply(op *protocol.Op) error {
	spans, records := op.Spans(), op.Changes
	if op.ChangesLayers() {
		spans = append(spans, protocol.StateSpan)
	} else if op.Releases == nil {
		records = []protocol.Change{{Kind: protocol.SetLayer, Span: op.Changes[0].Span, Record: op.Layer}}
	}
	if err := l.beforeRecords(records); err != nil {
		return err
	}
	return l.exclusive(l.ctx, spans, func() (err error) {
		l.mu.Lock()
		repeated, joined := op.Version.Op <= l.committed || l.applied[op.Version.Op], l.joined
		l.mu.Unlock()
		switch {
		case repeated:
			return nil
		case op.Releases != nil:
			err = l.Disk.Release(l.State().ListAt(op.Version), op.Releases)
		case op.ChangesLayers():
			err = l.applyLayerOp(op, joined)
		default:
			err = l.applyWrite(op)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.applied[op.Version.Op] = err == nil
		return err
	})
}

// applyLayerOp applies a layer operation. Only an in-sync replica must remember it for a takeover.
func (l *link) applyLayerOp(op *protocol.Op, inSync bool) error {
	s := l.State()
	e := Edit{Mark: s.ListAt(op.Version), Changes: op.Changes, Claim: store.Ordered}
	if !inSync {
		return l.Disk.Commit(e)
	}
	return l.save(e, s.Applied(op), nil)
}

func (l *link) applyWrite(op *protocol.Op) error {
	e := Edit{Mark: l.State().ListAt(op.Version), Changes: op.Changes, Claim: store.Ordered}
	layer := op.Changes[0].Layer
	record, err := l.Disk.Layer(layer)
	if err != nil {
		return err
	}
	if record != op.Layer {
		e.Changes = append(protocol.RecordChanges(layer, record, op.Layer, op.Version), op.Changes...)
	}
	if op.Receipt.Session == 0 {
		return l.Disk.Commit(e)
	}
	l.mu.Lock()
	slot := l.slots.Take()
	l.mu.Unlock()
	e.Values = []Value{{receiptName(slot), op.Receipt.Encode(op.Version)}}
	err = l.Disk.Commit(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.slots.Release(slot)
		return err
	}
	l.slots.Stored(slot, op.Receipt)
	l.results.Add(op.Receipt, op.Version)
	return nil
}

// finish applies those unfinished layer operations of another replica that this one lacks.
func (l *link) finish(ops []*protocol.Op) error {
	return l.exclusive(l.ctx, nil, func() (err error) {
		for _, op := range ops {
			if err == nil && l.State().Lacks(op) {
				err = l.applyLayerOp(op, true)
			}
		}
		return err
	})
}

func (l *link) join(m *protocol.Join) error {
	return l.exclusive(l.ctx, nil, func() error {
		s := l.State().Joined(m.Mark)
		if s.Life, s.Loss, s.InSync = l.Disk.Life(), m.Loss, members(l.config, ashlar.InSync); m.Stable {
			s.Stable, s.Unfinished = m.Mark, nil
		}
		if err := l.save(Edit{}, s, m.Results.Clone()); err != nil {
			return err
		}
		l.mu.Lock()
		l.joined, l.slots = true, protocol.Slots{}
		l.mu.Unlock()
		return l.Disk.Sync()
	})
}

func members(g ashlar.Group, state ashlar.MemberState) (disks []ashlar.DiskID) {
	for _, m := range g.Members {
		if m.State == state {
			disks = append(disks, m.Disk)
		}
	}
	return disks
}

func (l *link) list(m *protocol.List, reply *protocol.Reply) (err error) {
	spans, complete := []extent.Span(nil), true
	if m.After == (extent.Version{}) {
		spans, err = l.allLayers()
	} else {
		spans, complete, err = l.Disk.Changes(m.After)
	}
	if reply.Forgotten = !complete; reply.Forgotten || err != nil {
		return err
	}
	spans = slices.DeleteFunc(protocol.Union(spans), func(s extent.Span) bool {
		return s.Layer < m.Previous.Layer || s.Layer == m.Previous.Layer && s.End <= m.Previous.End
	})
	reply.Spans, reply.More = spans[:min(len(spans), l.Limits.ListSpans)], len(spans) > l.Limits.ListSpans
	return nil
}

func (l *link) compare(m *protocol.Compare, reply *protocol.Reply) (err error) {
	if m.Purpose == protocol.ForScrubbing {
		if reply.Blocks, err = l.verify(l.ctx, m.Pieces, 0); err != nil {
			return err
		}
	}
	for i, want := range m.Pieces {
		own, err := l.scan(want.Span, want.Runs, m.Purpose)
		if err != nil {
			return err
		}
		if own.Summary() != want {
			reply.Different = append(reply.Different, i)
		}
		if own.Record.Live() && !want.Record.Live() && m.Purpose == protocol.ForComparing {
			if l.obsolete == nil {
				l.obsolete = map[ashlar.LayerID][]ashlar.LayerID{}
			}
			l.obsolete[own.Record.Family] = append(l.obsolete[own.Record.Family], own.Layer)
		}
	}
	return nil
}
