package chunkserver

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// quickMax is the largest read, in bytes, that runs in a connection's goroutine. A larger read takes
// longer than a switch to another goroutine.
const quickMax = 64 << 10

// quickRead is tryRead in a connection's goroutine.
func (s *Server) quickRead(r *rpc.Request, _ bool) (wire.Message, error, rpc.Outcome) {
	if r.Msg.(*wire.Read).Len > quickMax {
		return nil, nil, rpc.Declined
	}
	return s.tryRead(r)
}

// directRead is tryRead in the goroutine of a caller in this process.
func (s *Server) directRead(r *rpc.Request, _ bool) (wire.Message, error, rpc.Outcome) {
	if r.Msg.(*wire.Read).Len > ashlar.IOMax {
		return nil, nil, rpc.Declined
	}
	return s.tryRead(r)
}

// tryRead serves a read of intact, cached blocks that conflicts with no write. It leaves all other
// reads to handleRead, including those that fail.
func (s *Server) tryRead(r *rpc.Request) (wire.Message, error, rpc.Outcome) {
	m := r.Msg.(*wire.Read)
	l := s.incarnation.Load()
	if l == nil || !l.enter() {
		return nil, nil, rpc.Declined
	}
	defer l.leave()
	have, _ := r.Conn.Value().(*connSession)
	if r.Peer.Role == wire.RoleNode || have == nil || have.session != m.Session {
		return nil, nil, rpc.Declined
	}
	t := l.primary(m.Group)
	if t == nil {
		return nil, nil, rpc.Declined
	}
	began := time.Now()
	rep := clientRead{t: t, Read: m}.readCached(r)
	if rep == nil {
		return nil, nil, rpc.Declined
	}
	// One check after the read suffices: these conditions also held before it (I-6, I-7).
	now := s.clk.Now()
	if have.expires <= l.lease.mastersTime(now) || l.fenced(m.Session) || !t.isPrimaryAt(now, m.Epoch) {
		return nil, nil, rpc.Declined
	}
	t.d.pace.waited(now, time.Since(began))
	return rep, nil, rpc.Answered
}

// readCached reads from the page cache into a buffer of r, if the range can be locked at once (I-5).
// It returns nil if it would have to wait.
func (m clientRead) readCached(r *rpc.Request) *wire.ReadReply {
	t := m.t
	s := span(m.Layer, m.Chunk, m.Off, m.Len, true)
	t.mu.Lock()
	ok := t.readyLocked(m.Epoch) == nil && t.sm.TryLine(s)
	t.mu.Unlock()
	if !ok {
		return nil
	}
	defer t.unlock(s)
	if t.layers.checkRead(&m.Address) != nil {
		return nil
	}
	rep := &wire.ReadReply{}
	buf := r.BufferNow(int(m.Len))
	if buf == nil {
		return nil
	}
	if rep.Sums, rep.Zero, ok = t.d.store.ReadNow(m.key(), m.Off, m.Len, buf); !ok {
		return nil
	}
	if !rep.Zero {
		rep.Data = buf
	} else if t.layers.checkNotDeleted(m.Layer) != nil {
		return nil
	}
	return rep
}

// directWrite runs a write that can start at once in the goroutine of a caller in this process. It leaves
// all other writes to handleWrite, including those that are refused.
func (s *Server) directWrite(r *rpc.Request, _ bool) (wire.Message, error, rpc.Outcome) {
	w := r.Msg.(*wire.Write)
	l := s.incarnation.Load()
	if l == nil || !l.enter() {
		return nil, nil, rpc.Declined
	}
	defer l.leave()
	have, _ := r.Conn.Value().(*connSession)
	if r.Peer.Role == wire.RoleNode || w.Flags&wire.WriteRetry != 0 || l.check(have, w.Session) != nil || !l.lease.valid() {
		return nil, nil, rpc.Declined
	}
	t := l.primary(w.Group)
	if t == nil || checkWrite(w) != nil {
		return nil, nil, rpc.Declined
	}
	t.mu.Lock()
	free, alone := t.sm.Free(span(w.Layer, w.Chunk, w.Off, w.Len, false))
	ok := free && t.readyLocked(w.Epoch) == nil && t.permits.check(w) == nil && !t.hasOnlySyncingPeers() // beforeWrite may read the disk
	t.mu.Unlock()
	if !ok || !alone && !t.canStartAsync(w) {
		return nil, nil, rpc.Declined
	}
	defer t.d.serveClient()()
	if alone { // a hung disk may block the caller, because there is no other replica
		return nil, retryIfCanceled(t.write(l.ctx, w)), rpc.Answered
	}
	return nil, retryIfCanceled(newClientWrite(t, cloneWrite(w)).runInProcess()), rpc.Answered
}
