package nfs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// The back channel carries the server's calls to a client (RFC 8881, 2.10.3.1 and 20).
const (
	callbackVersion = 1

	cbRecall     = 4
	cbSequence   = 11
	cbNotifyLock = 13

	// The status flags of SEQUENCE.
	statusPathDown        = 0x001
	statusRevoked         = 0x040 // SEQ4_STATUS_RECALLABLE_STATE_REVOKED
	statusSessionPathDown = 0x200
	statusChannelFault    = 0x400

	// callbackMin is the request size that a back channel must allow, in bytes. The longest callback
	// has a lock owner of opaqueMax bytes.
	callbackMin = opaqueMax + 512
	// callbackTimeout is how long the reply to a callback is waited for.
	callbackTimeout = 10 * time.Second
	// callbackPause is the pause before a failed callback is repeated.
	callbackPause = 200 * time.Millisecond
)

var errNoCallback = errors.New("the NFS client cannot be called back now")

// backChannel is the back channel of a session. It uses one slot. session.mu guards it.
type backChannel struct {
	fits   bool         // the channel's limits allow the server's callbacks
	header *oncrpc.Call // program and credentials; nil if the client offers only RPCSEC_GSS
	minor  uint32
	conn   *oncrpc.Conn // the connection that was bound last; nil if none was
	seq    uint32       // of the last callback that the client has processed
	broken bool         // the client disagrees about seq, and must create a new session
}

// readCallbackHeader reads a callback program, and returns it with the first usable credential.
func readCallbackHeader(r *xdr.Reader) (header *oncrpc.Call) {
	program := r.Uint32()
	for range r.Count(4) {
		h := &oncrpc.Call{Program: program, Version: callbackVersion, Procedure: procCompound, Flavor: r.Uint32()}
		switch h.Flavor {
		case oncrpc.AuthNone:
		case oncrpc.AuthSys:
			r.Uint32()
			r.Opaque(opaqueMax)
			h.UID, h.GID = r.Uint32(), r.Uint32()
			r.Fixed(4 * r.Count(4))
		case oncrpc.AuthGSS:
			r.Uint32()
			r.Opaque(opaqueMax)
			r.Opaque(opaqueMax)
			continue
		default:
			r.Fail()
		}
		if header == nil {
			header = h
		}
	}
	return header
}

func (c *compound) backChannelCtl() status {
	header := readCallbackHeader(c.r)
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case header == nil:
		return errEncrAlgUnsupp // as Linux answers
	}
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	c.session.back.header = header
	return ok
}

// bindBack makes a connection carry the session's callbacks, and reports whether that is possible.
func (s *session) bindBack(conn *oncrpc.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.back.fits || s.back.header == nil {
		return false
	}
	s.back.conn = conn
	return true
}

// backStatus returns the flags of SEQUENCE that describe the back channel, and whether it works.
func (s *session) backStatus() (flags uint32, up bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch b := &s.back; {
	case b.conn == nil:
		return 0, false
	case b.broken:
		return statusChannelFault, false
	case !b.conn.CanCall():
		return statusSessionPathDown, false
	}
	return 0, true
}

// callbackSession returns a session whose back channel works, or nil. mu must be held.
func (x *caller) callbackSession() *session {
	for _, s := range x.sessions {
		if s != nil {
			if _, up := s.backStatus(); up {
				return s
			}
		}
	}
	return nil
}

// reachable reports whether the client can be called back.
func (x *caller) reachable() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.callbackSession() != nil
}

// callBack sends one operation to the client, and returns its status. ctx limits only the wait for
// the slot.
func (x *caller) callBack(ctx context.Context, op uint32, args func(*xdr.Writer)) (status, error) {
	select {
	case x.calling <- struct{}{}:
		defer func() { <-x.calling }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	x.mu.Lock()
	s := x.callbackSession()
	x.mu.Unlock()
	if s == nil {
		return 0, errNoCallback
	}
	s.mu.Lock()
	b := s.back
	s.mu.Unlock()

	var w xdr.Writer
	for _, v := range []uint32{0, b.minor, 0, 2, cbSequence} { // no tag, no callback identifier
		w.Uint32(v)
	}
	s.id.write(&w)
	for _, v := range []uint32{b.seq + 1, 0, 0, 0, 0, op} { // slot 0, not cached, no referring calls
		w.Uint32(v)
	}
	args(&w)
	waiting, cancel := context.WithTimeout(x.ended, callbackTimeout)
	defer cancel()
	r, err := b.conn.Call(waiting, *b.header, w.Bytes())
	if err != nil { // the next callback has the same number, and the client says whether it has seen that
		return 0, err
	}
	sequence, st := readCallbackReply(r, op)

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case slices.Contains([]status{ok, errRetryUncached, errFalseRetry}, sequence):
		s.back.seq++
	case sequence != errDelay && sequence != errBadSession: // Linux says these while it sets a session up
		s.back.broken = true
	}
	if sequence != ok || st == errRetryUncached {
		return 0, errNoCallback
	}
	return st, nil
}

// readCallbackReply returns the statuses of CB_SEQUENCE and of the operation after it.
func readCallbackReply(r *xdr.Reader, op uint32) (sequence, st status) {
	const sequenceResults = 32
	whole := status(r.Uint32())
	r.Opaque(tagMax)
	if n := r.Uint32(); n == 0 && whole != ok {
		return whole, whole
	}
	first, sequence := r.Uint32(), status(r.Uint32())
	if r.Err() != nil || first != cbSequence {
		return errBadXDR, errBadXDR
	}
	if sequence != ok {
		return sequence, sequence
	}
	r.Fixed(sequenceResults)
	if second, st := r.Uint32(), status(r.Uint32()); r.Err() == nil && second == op {
		return ok, st
	}
	return ok, errRetryUncached // the cached reply to an earlier callback
}
