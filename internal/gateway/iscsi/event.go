package iscsi

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// event sends an asynchronous message (RFC 7143 §11.9), with its third parameter.
func (c *conn) event(e pdu.Event, parameter uint16) {
	r := &reply{}
	h := r.add(pdu.Async, pdu.Final, numberTake, nil)
	h.Set(pdu.TaskTag, pdu.NoTag)
	h[36] = byte(e)
	binary.BigEndian.PutUint16(h[42:], parameter)
	c.send(r, false, false)
}

// scsiEvent sends an asynchronous message with sense data (RFC 7143 §11.9.1, §11.9.4).
func (c *conn) scsiEvent(n scsi.Notice) {
	r := &reply{}
	h := r.add(pdu.Async, pdu.Final, numberTake, append(binary.BigEndian.AppendUint16(nil, uint16(len(n.Sense))), n.Sense...))
	copy(h[8:16], n.LUN[:])
	h.Set(pdu.TaskTag, pdu.NoTag)
	h[36] = byte(pdu.SCSIEvent)
	c.send(r, false, false)
}

// followNexus sends each notice of the nexus on one connection, and ends the session with the nexus.
// A target without pings sends no notices either: boot firmware may disconnect at an unsolicited PDU.
func (s *session) followNexus() {
	for {
		select {
		case n := <-s.nexus.Notices():
			conns := s.server.established(func(c *conn) bool { return c.sess == s && !c.closing.Load() })
			if len(conns) > 0 && s.patience.ask > 0 {
				conns[0].scsiEvent(n)
			}
		case <-s.nexus.Closed():
			if !s.loggedOut.Load() {
				s.end(errEnded)
			}
			return
		}
	}
}

// established returns the connections in full feature phase that match.
func (s *Server) established(match func(*conn) bool) []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connections(func(c *conn) bool { return c.phase == fullFeature && match(c) })
}

var errLeaving = errors.New("the iSCSI portal is being taken out of service, so the initiator must reconnect")

// leaveLook is how often Leave looks whether everybody has gone.
const leaveLook = 20 * time.Millisecond

// Leave stops accepting on a listener that Serve was given, or on all if it is
// nil, and does the rest as Empty.
func (s *Server) Leave(ctx context.Context, ln net.Listener) {
	s.mu.Lock()
	for l := range s.listeners {
		if ln == nil || l == ln {
			_ = l.Close()
		}
	}
	s.mu.Unlock()
	s.Empty(ctx, ln)
}

// Empty asks the initiators that came by a listener, or all if it is nil, to log out
// until ctx ends; who is still logging in is asked afterwards. It returns when they have, or
// closes what is left then. Whether others may come, or they again, is the Directory's to say.
func (s *Server) Empty(ctx context.Context, ln net.Listener) {
	seconds := uint16(0)
	if d, ok := ctx.Deadline(); ok {
		seconds = uint16(min(max(time.Until(d)/time.Second, 0), 1<<16-1))
	}
	asked := map[*conn]bool{} // all that came before
	s.mu.Lock()
	for _, c := range s.connections(func(c *conn) bool { return ln == nil || c.ln == ln }) {
		asked[c] = false
	}
	s.mu.Unlock()
	t := time.NewTicker(leaveLook)
	defer t.Stop()
	for {
		for _, c := range s.established(func(c *conn) bool { done, here := asked[c]; return here && !done }) {
			asked[c] = true
			c.event(pdu.LogoutWanted, seconds)
		}
		s.mu.Lock()
		left := s.connections(func(c *conn) bool { _, here := asked[c]; return here && c.phase != gone })
		s.mu.Unlock()
		if len(left) == 0 {
			return
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			for _, c := range left {
				c.fail(errLeaving)
			}
			return
		}
	}
}
