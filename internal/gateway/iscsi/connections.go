package iscsi

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// join finds the iSCSI session that a login adds its connection to
// (RFC 7143 §6.3.1).
func (l *login) join() error {
	s := l.c.server
	s.mu.Lock()
	o := s.sessions[l.tsih]
	s.mu.Unlock()
	if o == nil || o.who.Name != l.who.Name || o.isid != l.isid || o.target != l.target || o.group != l.access.Group || !o.begun() {
		return refuse(pdu.NoSession, "cannot add a connection to iSCSI session %d: the session does not exist", l.tsih)
	}
	l.joins, l.neg.leading, l.neg.sess = o, false, o.p
	return nil
}

// begun tells whether the first login is done.
func (s *session) begun() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nexus != nil
}

// add takes a connection in, in place of one with the same number if there is one
// (RFC 7143 §6.3.4).
func (s *session) add(c *conn, cid uint16) error {
	s.mu.Lock()
	old := s.conns[cid]
	if s.ending {
		s.mu.Unlock()
		return refuse(pdu.NoSession, "cannot add a connection: the iSCSI session has ended")
	}
	if n := len(s.conns); old == nil && n >= int(s.p.maxConnections) {
		s.mu.Unlock()
		return refuse(pdu.TooManyConnections, "the iSCSI session already has the negotiated maximum of %d connections", n)
	}
	c.sess, c.cid = s, cid
	s.conns[cid], s.connected = c, true
	s.mu.Unlock()
	if old != nil {
		old.closing.Store(true)
		old.fail(errReinstated)
		s.disown(old)
	}
	return nil
}

// leave is told by a connection's reader that it is gone.
func (s *session) leave(c *conn, err error) {
	s.mu.Lock()
	replaced := s.conns[c.cid] != c
	if !replaced {
		delete(s.conns, c.cid)
	}
	last := len(s.conns) == 0
	s.mu.Unlock()
	switch {
	case replaced: // its tasks were seen to, but for one whose data was arriving
		if s.p.errorRecovery < 2 || c.dismissed.Load() {
			s.abort(c)
		}
	case c.closing.Load():
		switch {
		case last:
			s.end(err)
		case c.dismissed.Load():
			s.abort(c)
		default:
			s.disown(c)
		}
	case s.p.errorRecovery < 2, s.target == "":
		s.end(err) // one lost connection ends them all (RFC 7143 §7.1.4.4)
	default:
		s.disown(c)
	}
}

// disown sees to the tasks of a connection that is gone. With recovery of
// connections they may be reassigned to another one for a while; else they end now.
func (s *session) disown(c *conn) {
	if s.p.errorRecovery < 2 {
		s.abort(c)
		return
	}
	s.mu.Lock()
	s.lost++
	s.mu.Unlock()
	wait := time.Duration(s.p.time2Wait+s.p.time2Retain) * time.Second
	time.AfterFunc(wait, func() {
		s.abort(c)
		s.mu.Lock()
		s.lost--
		alone := len(s.conns) == 0 && s.lost == 0 // else another one was lost later
		s.mu.Unlock()
		if alone {
			s.end(errSilent)
		}
	})
}

// dismiss ends the tasks of a connection that is logged out, and returns when they have
// ended.
func (s *session) dismiss(c *conn) {
	c.dismissed.Store(true)
	s.abort(c)
	s.awaitTasks(func(r *request) bool { return r.conn == c })
}

// abort ends the tasks that still belong to a connection.
func (s *session) abort(c *conn) {
	var waiting, left []*request
	running := map[uint32][8]byte{}
	s.mu.Lock()
	if s.ending {
		s.mu.Unlock()
		return
	}
	for tag, r := range s.parked {
		if r.conn == c {
			delete(s.parked, tag)
			left = append(left, r)
		}
	}
	for tag, r := range s.tasks {
		switch {
		case r.conn != c || r.h.Opcode() != pdu.Command:
		case !r.begun: // its number is used up
			if sn := r.h.Get(pdu.CmdSN); s.early[sn] == r {
				s.early[sn] = nil
			}
			delete(s.tasks, tag)
			left = append(left, r)
		case r.ready:
			running[tag] = r.cmd.LUN
		case !r.receiving:
			r.ready = true
			waiting = append(waiting, r)
		}
	}
	s.fenced = slices.DeleteFunc(s.fenced, func(r *request) bool { return r.conn == c })
	s.mu.Unlock()
	for _, r := range waiting {
		s.complete(r)
		r.drop()
		s.answered()
	}
	for _, r := range left {
		r.drop()
	}
	for tag, lun := range running {
		s.nexus.Manage(context.Background(), scsi.AbortTask, lun, uint64(tag))
	}
}
