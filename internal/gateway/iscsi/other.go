package iscsi

import (
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// other receives what is neither a SCSI command nor data.
func (c *conn) other(h *pdu.Header) error {
	n := h.DataLen()
	op := h.Opcode()
	switch op {
	case pdu.NopOut, pdu.TaskRequest, pdu.TextRequest, pdu.LogoutRequest:
	case pdu.LoginRequest:
		return wrong("the initiator sent a login request although the login was already complete")
	case pdu.SNACK:
		c.out.waitNotFull()
		if c.sess.p.errorRecovery == 0 {
			c.reject(pdu.ProtocolError, h)
		} else {
			c.snack(h)
		}
		return c.skipData(n)
	default:
		if err := c.skipData(n); err != nil {
			return err
		}
		c.out.waitNotFull()
		c.reject(pdu.NotSupported, h)
		return nil
	}
	if c.closing.Load() {
		return wrong("received opcode %#x after the logout", op)
	}
	if op == pdu.NopOut && h.Get(pdu.TaskTag) == pdu.NoTag { // it answers a ping
		c.awaited.answer(h.Get(pdu.TransferTag))
		return c.skipData(n)
	}
	c.out.waitNotFull()
	r := newRequest(c, h)
	if n > 0 {
		if !r.reserve(n) {
			r.free()
			return wrong("no buffer memory is available for a request of %d bytes", n)
		}
		r.data = buffers.Get(n)
		if err := c.readData(r.data); err != nil {
			r.free()
			if errors.Is(err, errDataDigest) && h.IsImmediate() {
				c.reject(pdu.DataDigestError, h)
				return nil
			}
			return err // one that is not immediate leaves a gap in the order of commands
		}
	}
	return c.deliver(r)
}

// actOther does what such a request asks for.
func (c *conn) actOther(r *request) {
	switch r.h.Opcode() {
	case pdu.NopOut:
		c.pong(r)
	case pdu.TaskRequest:
		c.manage(r)
	case pdu.TextRequest:
		c.server.work(jobFunc(func() { c.converse(r) }))
	case pdu.LogoutRequest:
		c.server.work(jobFunc(func() { c.logout(r) }))
	}
}

// answer adds the answer to a request that is about its task tag.
func (r *request) answer(op pdu.Opcode, flags byte, data []byte) *pdu.Header {
	h := r.reply.add(op, flags, numberTake, data)
	h.Set(pdu.TaskTag, r.h.Get(pdu.TaskTag))
	return h
}

// pong answers a ping with its own data (RFC 7143 §11.18, §11.19).
func (c *conn) pong(r *request) {
	var data []byte
	if r.data != nil {
		data = r.data[:min(len(r.data), int(c.segment.Load()))]
	}
	h := r.answer(pdu.NopIn, pdu.Final, data)
	h.SetLUN(r.h.LUN())
	h.Set(pdu.TransferTag, pdu.NoTag)
	c.sess.complete(r)
	c.send(&r.reply, false, false)
}

// ping sends a keep-alive ping. The reply carries the tag.
func (c *conn) ping(tag uint32) {
	r := &reply{}
	h := r.add(pdu.NopIn, pdu.Final, numberShow, nil)
	h.Set(pdu.TaskTag, pdu.NoTag)
	h.Set(pdu.TransferTag, tag)
	c.send(r, false, false)
}

// reject tells that a PDU was not accepted (RFC 7143 §11.17).
func (c *conn) reject(why pdu.Reason, bad *pdu.Header) {
	r := &reply{}
	h := r.add(pdu.Reject, pdu.Final, numberTake, append([]byte{}, bad[:]...))
	h[2] = byte(why)
	h.Set(pdu.TaskTag, pdu.NoTag)
	c.stats.rejects.Add(1)
	c.send(r, false, false)
}

// logout ends the iscsi session or a connection (RFC 7143 §11.14).
func (c *conn) logout(r *request) {
	s := c.sess
	cid := uint16(r.h[20])<<8 | uint16(r.h[21])
	result, mine := byte(pdu.LogoutDone), true
	switch r.h[1] &^ pdu.Final {
	case pdu.LogoutSession:
		if s.nexus != nil {
			s.loggedOut.Store(true)
			s.nexus.Close()
		}
		s.closeOthers(c)
	case pdu.LogoutConn:
		if mine = cid == c.cid; mine {
			s.dismiss(c)
		} else {
			result = s.logoutOther(cid, false)
		}
	default:
		mine = false
		if result = pdu.LogoutNoRecovery; s.p.errorRecovery == 2 && cid != c.cid {
			if result = s.logoutOther(cid, true); result == pdu.LogoutNoCID {
				result = pdu.LogoutDone // it is gone already
			}
		}
	}
	h := r.answer(pdu.LogoutResponse, pdu.Final, nil)
	h[2] = result
	binary.BigEndian.PutUint16(h[40:], uint16(s.p.time2Wait))
	binary.BigEndian.PutUint16(h[42:], uint16(s.p.time2Retain))
	s.complete(r)
	if r.reply.last = mine; mine {
		c.closing.Store(true)
	}
	c.send(&r.reply, false, true)
}

// closeOthers closes all connections of the iSCSI session but one.
func (s *session) closeOthers(but *conn) {
	s.mu.Lock()
	conns := slices.Collect(maps.Values(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if c != but {
			c.closing.Store(true)
			c.fail(io.EOF)
		}
	}
}

// logoutOther closes another connection of the iSCSI session. For recovery its tasks may
// be reassigned at once; else they have ended when it returns.
func (s *session) logoutOther(cid uint16, recovery bool) byte {
	s.mu.Lock()
	c := s.conns[cid]
	delete(s.conns, cid) // its reader may be at a command, and notice late
	s.mu.Unlock()
	if c == nil {
		return pdu.LogoutNoCID
	}
	c.closing.Store(true)
	if recovery {
		c.fail(io.EOF)
		s.disown(c)
		return pdu.LogoutDone
	}
	c.dismissed.Store(true) // before what is dropped is kept for another one
	c.fail(io.EOF)
	s.dismiss(c)
	return pdu.LogoutDone
}

// farewell lets the peer close the connection, and does so itself when that
// takes long.
func (c *conn) farewell() {
	if t, ok := c.nc.(*net.TCPConn); ok {
		_ = t.CloseWrite()
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(closeWait))
}
