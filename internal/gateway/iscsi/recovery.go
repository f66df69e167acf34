package iscsi

import (
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// Recovery within a connection (ErrorRecoveryLevel 1) keeps what was sent until the
// initiator has acknowledged its status, and sends it again when asked. Recovery of
// connections (level 2) keeps it beyond the end of the connection, until the task
// is reassigned to another one or the time for that is over (RFC 7143 §7).
//
//	sender.queue --> written --> sender.sent --> acknowledged: freed
//	      |                          |
//	      +--- connection lost ------+--> session.parked --> reassigned: sent anew

// sentMax is how many replies are kept for an initiator that does not acknowledge.
const sentMax = 512

// numbered returns the last status sequence number of a reply.
func (r *reply) numbered() (sn uint32, ok bool) {
	for i := range r.pdus {
		if r.pdus[i].number == numberTake {
			sn, ok = r.pdus[i].header().Get(pdu.StatSN), true
		}
	}
	return sn, ok
}

// retain keeps a reply that may be needed again; false if that is not so.
func (c *conn) retain(r *reply) bool {
	o := c.out
	o.mu.Lock()
	if o.err == nil {
		if _, ok := r.numbered(); !ok {
			o.mu.Unlock()
			return false
		}
		var oldest *reply
		if len(o.sent) >= sentMax {
			oldest, o.sent = o.sent[0], o.sent[1:]
		}
		o.sent = append(o.sent, r)
		o.mu.Unlock()
		if oldest != nil {
			oldest.gone()
		}
		return true
	}
	o.mu.Unlock()
	s, q := c.sess, r.owner
	if s.p.errorRecovery < 2 || q == nil || q.h.Opcode() != pdu.Command {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tag := q.h.Get(pdu.TaskTag)
	if s.ending || c.dismissed.Load() || s.tasks[tag] != nil || s.parked[tag] != nil {
		return false
	}
	s.parked[tag] = q
	s.moved.Broadcast()
	return true
}

// acknowledge frees what the initiator has.
func (c *conn) acknowledge(expected uint32) {
	o := c.out
	o.mu.Lock()
	n := 0
	for n < len(o.sent) {
		if sn, _ := o.sent[n].numbered(); !pdu.Before(sn, expected) {
			break
		}
		n++
	}
	done := o.sent[:n:n]
	o.sent = o.sent[n:]
	o.mu.Unlock()
	for _, r := range done {
		r.gone()
	}
}

// snack sends again what the initiator misses (RFC 7143 §11.16), once all that was
// queued before is written: only then it is known what was sent.
func (c *conn) snack(h *pdu.Header) {
	asked := *h
	c.send(&reply{written: func() { c.resend(&asked) }}, false, false)
}

// resend answers a SNACK. What is sent again is copied, as the initiator may acknowledge it
// meanwhile, and counts as data of a request until it is written.
func (c *conn) resend(h *pdu.Header) {
	kind, tag, q := h[1]&^pdu.Final, h.Get(pdu.TaskTag), newRequest(c, h)
	again, size := &q.reply, 0
	first, n := h.Get(pdu.BegRun), h.Get(pdu.RunLength)
	within := func(sn uint32) bool { return !pdu.Before(sn, first) && (n == 0 || pdu.Before(sn, first+n)) }
	o := c.out
	o.mu.Lock()
	for _, r := range o.sent {
		mine := r.owner != nil && r.owner.h.Opcode() == pdu.Command && r.owner.h.Get(pdu.TaskTag) == tag
		if mine && kind == pdu.SnackResend {
			r.owner.resegment(c, h.Get(pdu.SnackTag))
		}
		for i := range r.pdus {
			p := &r.pdus[i]
			var wanted bool
			switch kind {
			case pdu.SnackStatus:
				wanted = p.number == numberTake && (first == 0 && n == 0 || within(p.header().Get(pdu.StatSN)))
			case pdu.SnackData:
				wanted = mine && p.header().Opcode() == pdu.DataIn && within(p.header().Get(pdu.DataSN))
			case pdu.SnackResend:
				wanted = mine
			}
			if wanted {
				again.pdus = append(again.pdus, *p)
				size += len(p.data)
			}
		}
	}
	reserved := size == 0 || q.reserve(size)
	for i := range again.pdus {
		if p := &again.pdus[i]; reserved {
			p.number, p.data = numberNone, append([]byte{}, p.data...)
		}
	}
	o.mu.Unlock()
	why := pdu.ProtocolError // it was never sent, or the initiator has said that it has it
	switch {
	case !reserved:
		why, again.pdus = pdu.SnackReject, again.pdus[:0]
	case len(again.pdus) > 0:
	case kind == pdu.SnackData:
		c.repeatR2T(tag, within, again)
	case kind == pdu.SnackAck:
		why = pdu.InvalidDataAck // nobody asked for one
	case kind == pdu.SnackResend && c.sess.resegment(tag, h.Get(pdu.SnackTag)):
		q.free()
		return
	}
	if len(again.pdus) == 0 {
		c.reject(why, h)
		q.free()
		return
	}
	c.send(again, false, false)
}

// resegment makes the PDUs of a result anew, for an initiator that takes others than it
// did: all the data, and a response of its own that has the number of the one before and
// the tag of the SNACK that asked for it (RFC 7143 §11.16.4). sender.mu must be held.
func (r *request) resegment(c *conn, tag uint32) {
	sn, _ := r.reply.numbered()
	r.snackTag, r.reply.pdus = tag, r.reply.pdus[:0]
	r.respond(c)
	r.reply.pdus[len(r.reply.pdus)-1].header().Set(pdu.StatSN, sn)
}

// resegment is for a command that has sent nothing yet: its response will have the tag.
func (s *session) resegment(task, tag uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.tasks[task]
	if r == nil || r.h.Opcode() != pdu.Command {
		return false
	}
	r.snackTag = tag
	return true
}

// repeatR2T adds the request for data that a task waits for.
func (c *conn) repeatR2T(tag uint32, within func(uint32) bool, again *reply) {
	s := c.sess
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.tasks[tag]
	if r == nil || r.conn != c || r.ready {
		return
	}
	if t := &r.transfer; t.open > 0 && within(t.r2tSN-1) {
		r.ask(again, t.r2tSN-1, t.got, t.until-t.got)
	}
}

// reassign moves a task to the connection that asks for it (RFC 7143 §11.5.1).
func (c *conn) reassign(r *request) (answer scsi.Response, then func()) {
	const stillAllegiant, notSupported = 3, 4
	s, tag := c.sess, r.h.Get(pdu.ReferencedTaskTag)
	if s.p.errorRecovery < 2 {
		return notSupported, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Whoever had written the result may not have noticed yet that it was in vain.
	s.await(func(late bool) bool { return late || s.parked[tag] != nil || s.tasks[tag] != nil })
	if q := s.parked[tag]; q != nil {
		delete(s.parked, tag)
		q.conn = c
		from := r.h.Get(pdu.ExpDataSN)
		return scsi.FunctionComplete, func() { q.repeat(c, from) }
	}
	q := s.tasks[tag]
	switch {
	case q == nil || q.h.Opcode() != pdu.Command:
		return scsi.NoSuchTask, nil
	case s.conns[q.conn.cid] == q.conn && q.conn != c:
		return stillAllegiant, nil
	}
	q.conn = c
	if q.ready || !q.begun {
		return scsi.FunctionComplete, nil // it is answered here when it ends
	}
	q.transfer.until, q.transfer.open = q.transfer.got, 0
	return scsi.FunctionComplete, func() {
		if c.solicit(q) {
			c.server.work(q)
		}
	}
}

// repeat sends the result of a command again, with the data from a number on.
func (r *request) repeat(c *conn, from uint32) {
	r.reply.pdus = r.reply.pdus[:0]
	r.respond(c)
	kept := r.reply.pdus[:0]
	for _, p := range r.reply.pdus {
		if p.header().Opcode() != pdu.DataIn || p.number == numberTake || p.header().Get(pdu.DataSN) >= from {
			kept = append(kept, p)
		}
	}
	r.reply.pdus = kept
	c.send(&r.reply, false, true)
}
