package nfstest

import (
	"context"
	"encoding/binary"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	opBindConn = 41

	cbRecall, cbSequence, cbNotifyLock = 4, 11, 13

	// The status flags of SEQUENCE.
	statusPathDown, statusRevoked, statusChannelFault = 0x201, 0x40, 0x400
)

// isCall reports whether a record from the server is a callback.
func isCall(record []byte) bool { return len(record) >= 8 && binary.BigEndian.Uint32(record[4:]) == 0 }

// calledBack answers a CB_COMPOUND of CB_SEQUENCE and one more operation.
func (m *mount) calledBack(c *conn, record []byte) {
	r := xdr.NewReader(record)
	xid := r.Uint32()
	r.Fixed(24) // up to the flavor of the credential
	r.Opaque(opaqueMax)
	r.Uint32()
	r.Opaque(opaqueMax)
	r.Opaque(opaqueMax) // the tag
	r.Fixed(16)         // minor version, identifier, two operations, CB_SEQUENCE
	id, seq := r.Fixed(16), r.Uint32()
	r.Fixed(16) // slots, no caching, no referring calls
	op := r.Uint32()

	var q call
	q.words(0, xid, 1, 0, 0, 0, 0)
	if st := m.session.Load().nextCallback(id, seq); st != 0 {
		q.words(uint32(st), 0, 1, cbSequence, uint32(st))
	} else {
		st = m.serveCallback(op, &r)
		q.words(uint32(st), 0, 2, cbSequence, 0)
		q.Fixed(id)
		q.words(seq, 0, 0, 0, op, uint32(st))
	}
	q.SetUint32(0, lastFragment|uint32(q.Len()-4))
	if acquire(m.lifetime, m.sending) == nil {
		defer func() { <-m.sending }()
		_ = q.writeTo(c.Conn) // the reader notices if the connection has failed
	}
}

// nextCallback checks the session and the sequence number of a callback. s may be nil.
func (s *session) nextCallback(id []byte, seq uint32) Status {
	if s == nil || string(id) != string(s.id[:]) {
		return errBadSession
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch seq {
	case s.callbacks:
		return errRetryUncached
	case s.callbacks + 1:
		s.callbacks++
		return 0
	}
	return errSeqMisordered
}

func (m *mount) serveCallback(op uint32, r *xdr.Reader) Status {
	switch op {
	case cbRecall:
		var id stateID
		copy(id[:], r.Fixed(len(id)))
		r.Bool()
		return m.recalled(Handle(r.Opaque(handleMax)), id)
	case cbNotifyLock:
		w := lockWaiter{file: Handle(r.Opaque(handleMax))}
		r.Fixed(12) // the client id, and the length of the owner
		w.owner = r.Uint64()
		if wake, waits := m.waiters.Load(w); waits {
			select {
			case wake.(chan struct{}) <- struct{}{}:
			default:
			}
		}
		return 0
	}
	return ErrNotSupp
}

// lockWaiter identifies a caller of Lock.
type lockWaiter struct {
	file  Handle
	owner uint64
}

// repairBackChannel acts on the status flags of a SEQUENCE, as Linux does.
func (m *mount) repairBackChannel(ctx context.Context, s *session, flags uint32) {
	const foreOrBoth = 3
	if flags&statusChannelFault != 0 {
		s.spoil()
	} else if flags&statusPathDown != 0 && s.binding.CompareAndSwap(false, true) {
		defer s.binding.Store(false)
		_ = m.alone(ctx, opBindConn, func(q *call) { // otherwise the next reply has the flag again
			q.Fixed(s.id[:])
			q.words(foreOrBoth, 0)
		}, func(*reply) {})
	}
}
