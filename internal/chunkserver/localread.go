package chunkserver

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/localread"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Clients on this machine read chunk files directly while the primary could serve the read
// (internal/sys/localread). They request each file once.

// localReadHost holds the memory that local clients share with the server. The first request creates it.
type localReadHost struct {
	host atomic.Pointer[localread.Server]
	once sync.Once
}

// get returns the host, or nil before the first request.
func (b *localReadHost) get() *localread.Server { return b.host.Load() }

func (b *localReadHost) close() {
	b.once.Do(func() {}) // prevents a later creation
	if h := b.get(); h != nil {
		h.Close()
	}
}

// localReadSlots has the slots of the groups on one disk.
type localReadSlots struct {
	mu    sync.Mutex
	ended bool
	slots []*localread.Slot
}

// acquire returns a new slot, or nil if none is available.
func (l *localReadSlots) acquire(h *localread.Server) *localread.Slot {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return nil
	}
	s := h.Slot()
	if s != nil {
		l.slots = append(l.slots, s)
	}
	return s
}

// release frees a slot.
func (l *localReadSlots) release(s *localread.Slot) {
	s.End()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slots = slices.DeleteFunc(l.slots, func(o *localread.Slot) bool { return o == s })
}

// close permanently revokes all slots of a failed disk.
func (l *localReadSlots) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	for _, s := range l.slots {
		s.End()
	}
	l.slots = nil
}

// openLocalReads returns the host, or nil if the machine does not support direct reads.
func (s *Server) openLocalReads(l *incarnation) *localread.Server {
	b := &s.localReads
	b.once.Do(func() {
		h, err := localread.NewServer()
		if err != nil {
			s.log.Info("direct reads are unavailable; clients on this machine will read over the network", "err", err)
			return
		}
		b.host.Store(h)
	})
	h := b.get()
	if h != nil {
		h.Renew(clock.Time(l.lease.until.Load())) // it may have been made after the last renewal
	}
	return h
}

// handleReadBeside returns a chunk's file to a local client.
func (s *Server) handleReadBeside(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReadDirect)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t, err := l.admit(ctx, r, &m.Address)
	if err != nil {
		return nil, err
	}
	have, _ := r.Conn.Value().(*connSession)
	if have == nil || s.clk != clock.Real {
		return &wire.DirectFiles{}, nil
	}
	h := s.openLocalReads(l)
	if h == nil {
		return &wire.DirectFiles{}, nil
	}
	fd, token := h.Page()
	rep := &wire.DirectFiles{Process: uint32(os.Getpid()), Page: uint32(fd), Token: token, Fences: h.Fences()}
	slot := t.localReads.open(h)
	if slot == nil {
		return rep, nil
	}
	if e, _ := t.d.store.Stacked(t.group, m.Layer); e.Parent != 0 {
		writes := span(m.Layer, m.Chunk, 0, ashlar.ChunkSizeMax, true) // writes that have started do not revoke the file
		if err := t.lock(ctx, m.Epoch, writes); err != nil {
			return nil, err
		}
		defer t.unlock(writes)
		var allowed bool
		if t.step(nil, func(*replication.Group) { allowed = t.localReads.lower.allow(m.Layer, s.clk.Now()) }); !allowed {
			return rep, nil
		}
	}
	rep.Slot, rep.Files = slot.Index(), slot.Files() // before the lookup, during which the file may change
	if err := t.layers.checkRead(&m.Address); err != nil {
		return nil, err
	}
	if !t.d.store.Beside(chunkstore.Key{Group: t.group, Layer: m.Layer, Index: m.Chunk}, rep) {
		return rep, nil
	}
	rep.Until = have.expires - l.lease.ahead.Load()
	return rep, t.checkReadReply(&m.Address)
}

// localReads publishes whether the clients on this machine may read a replica's files. t.mu guards it.
type localReads struct {
	t       *replica
	slot    *localread.Slot // nil until a client asks
	changes uint64          // the number of changes to the files at the last publish
	lower   lowerReads
}

// open returns the group's slot, or nil if none is available.
func (r *localReads) open(h *localread.Server) *localread.Slot {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if r.slot == nil {
		r.slot = r.t.d.localReads.acquire(h)
		r.publish()
	}
	return r.slot
}

// publish updates the slot after a step of the state machine, before its actions run. t.mu must be held.
func (r *localReads) publish() {
	if r.slot == nil {
		return
	}
	still, changes := r.t.sm.Still()
	changes += r.lower.revocations + chunkstore.FileLosses(r.t.d.store)
	r.slot.Set(still, changes != r.changes)
	r.changes = changes
	if r.t.sm.Phase() == replication.Closed {
		r.t.d.localReads.release(r.slot)
		r.slot = nil
	}
}

const (
	lowerReadsMax = 1024
	// lowerReadsPause is how long a stacked layer has no direct reads after a write has revoked them.
	lowerReadsPause = time.Minute
)

// lowerReads lists the stacked layers with direct reads. Their clients may have the file of a lower
// layer, so the next write revokes the group's files. replica.mu guards it.
type lowerReads struct {
	pausedUntil map[ashlar.LayerID]clock.Time // 0 while clients may have files
	revocations uint64
}

// allow reports whether a layer may be read directly, and lists it.
func (r *lowerReads) allow(l ashlar.LayerID, now clock.Time) bool {
	if until := r.pausedUntil[l]; until != 0 && now.Before(until) {
		return false
	}
	if len(r.pausedUntil) == lowerReadsMax {
		r.pausedUntil, r.revocations = nil, r.revocations+1
	}
	if r.pausedUntil == nil {
		r.pausedUntil = map[ashlar.LayerID]clock.Time{}
	}
	r.pausedUntil[l] = 0
	return true
}

func (r *lowerReads) beforeWrite(l ashlar.LayerID, clk clock.Clock) {
	if until, ok := r.pausedUntil[l]; ok && until == 0 {
		r.pausedUntil[l], r.revocations = clk.Now().Add(lowerReadsPause), r.revocations+1
	}
}
