package iscsi

import (
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// request is what an initiator asks for, from its arrival until its answer was
// written.
type request struct {
	sess      *session
	conn      *conn // it is answered there; guarded by session.mu
	h         pdu.Header
	immediate bool
	data      []byte // from buffers, or nil
	reserved  int64  // buffer.go
	reply     reply
	next      *request // of session.arrive

	// Of a SCSI command.
	cmd   scsi.Command
	task  *scsi.Task
	res   scsi.Result
	delay *time.Timer // of a command that waits for its limits; guarded by session.mu
	helps *conn       // whose reader leaves it to a worker; nil if that has no other choice
	// snackTag is what the initiator wants to find in a response of its own; 0 if it does
	// not care. Guarded by session.mu until the command ends, then by sender.mu.
	snackTag uint32
	cdb      [pdu.HeaderSize - 32]byte
	sense    [2 + senseMax]byte

	// Guarded by session.mu.
	begun     bool // the command order has reached it
	alone     bool // no other request was there then
	ready     bool // it runs, or is being given up: nobody else may touch it
	receiving bool // the reader fills data
	aborted   bool // no more data is asked for
	transfer  transfer
}

// senseMax is the most sense data (SPC-4 §4.5).
const senseMax = 252

// pdusKept is how many PDUs of a reply a request keeps memory for.
const pdusKept = 8

var requests sync.Pool

func newRequest(c *conn, h *pdu.Header) *request {
	r, _ := requests.Get().(*request)
	if r == nil {
		r = &request{}
		r.reply.owner = r
	}
	r.sess, r.conn, r.h, r.immediate = c.sess, c, *h, h.IsImmediate()
	return r
}

// free gives everything back, the request itself, too: nobody else may know it.
func (r *request) free() {
	r.drop()
	pdus := r.reply.pdus
	for i := range pdus {
		pdus[i].data = nil
	}
	if cap(pdus) > pdusKept {
		pdus = nil
	}
	r.sess, r.conn, r.next = nil, nil, nil
	r.reply.pdus, r.reply.last = pdus[:0], false
	r.cmd, r.res, r.delay, r.helps, r.snackTag = scsi.Command{}, scsi.Result{}, nil, nil, 0
	r.begun, r.alone, r.ready, r.receiving, r.aborted = false, false, false, false, false
	r.transfer = transfer{}
	requests.Put(r)
}

// drop gives back what the request holds. It is for those that are given up while
// somebody may still look at them, and find that they are ready.
func (r *request) drop() {
	if r.task != nil {
		r.task.Release()
		r.task = nil
	}
	if r.data != nil {
		buffers.Put(r.data)
		r.data = nil
	}
	r.unreserve()
}

// command receives a SCSI command (RFC 7143 §11.3).
func (c *conn) command(h *pdu.Header, extra []byte) error {
	s := c.sess
	if s.nexus == nil {
		return wrong("received a SCSI command in a discovery session")
	}
	r := newRequest(c, h)
	if err := r.parse(extra); err != nil {
		r.free()
		return err
	}
	n := h.DataLen()
	if h[1]&pdu.Write != 0 {
		if err := r.expect(&s.p, uint32(n)); err != nil {
			r.free()
			return err
		}
	} else if n > 0 || !h.IsFinal() {
		r.free()
		return wrong("received data with a command that is not a write")
	}
	c.stats.commands.Add(1)
	var err error
	if r.data != nil {
		err = c.readData(r.data[:n])
	} else {
		err = c.skipData(n)
	}
	if errors.Is(err, errDataDigest) {
		r.transfer.spoiled = faultMissing
		c.reject(pdu.DataDigestError, h)
	} else if err != nil {
		r.free()
		return err
	}
	return c.deliver(r)
}

// parse makes the command that the device server gets.
func (r *request) parse(extra []byte) error {
	h := &r.h
	r.cdb = [len(r.cdb)]byte(h[32:])
	r.cmd.CDB = r.cdb[:]
	r.cmd.LUN = h.LUN()
	r.cmd.Tag = uint64(h.Get(pdu.TaskTag))
	r.cmd.Attr = scsi.TaskAttribute(h[1] & 7)
	r.cmd.Since, r.cmd.Waiter = r.conn.date(h.Get(pdu.ExpStatSN)), r
	if r.cmd.Attr > scsi.ACA {
		return wrong("a SCSI command has the unknown task attribute %d", r.cmd.Attr)
	}
	reads := h[1]&pdu.Read != 0
	if reads {
		r.cmd.InMax = h.Get(pdu.ExpectedLength)
	}
	if len(extra) == 0 {
		return nil
	}
	a, err := pdu.ParseAdditional(extra)
	if err != nil {
		return err
	}
	if len(a.CDB) > 0 {
		r.cmd.CDB = append(append([]byte{}, r.cdb[:]...), a.CDB...)
	}
	if reads && h[1]&pdu.Write != 0 {
		r.cmd.InMax = a.ReadLength
	}
	return nil
}

// deliver adds a request to the command order, and acts on the requests that are ready.
func (c *conn) deliver(r *request) error {
	ready, reject := c.sess.arrive(r)
	if reject != 0 {
		c.reject(reject, &r.h)
		r.free()
	} else if ready == r && r.next == nil {
		if c.act(r) {
			return c.start(r)
		}
		return nil
	}
	act(ready)
	return nil
}

// act acts on delayed requests of any connection that have become ready.
func act(r *request) {
	for r != nil {
		next, s := r.next, r.sess
		r.next = nil
		s.mu.Lock()
		c := r.conn
		s.mu.Unlock()
		if c.act(r) && !r.delayed() {
			s.server.work(r)
		}
		r = next
	}
}

// act does what a request asks for; it returns true if that is a command which is
// the caller's to run.
func (c *conn) act(r *request) bool {
	if r.h.Opcode() == pdu.Command {
		return c.solicit(r)
	}
	c.actOther(r)
	return false
}

// start runs a command here if there is no other, or if it will be short.
func (c *conn) start(r *request) error {
	if r.delayed() {
		return nil
	}
	more := c.holdsPDU()
	if (more || !r.alone) && c.hands(r, more) {
		c.server.work(r)
		return nil
	}
	s := c.sess
	role := c.role.Add(1)
	began := time.Now()
	to := r.execute()
	s.learn(time.Since(began))
	kept := c.role.CompareAndSwap(role, role+1)
	if to == nil {
		r.free()
	} else {
		to.send(&r.reply, kept && more, !kept)
	}
	s.answered()
	if !kept {
		return errRelieved
	}
	return nil
}

// delayed asks the limits; if they say so the command runs later, on its own.
func (r *request) delayed() bool {
	s := r.sess
	if s.admit == nil || r.transfer.spoiled != 0 {
		return false
	}
	d := s.admit(r.cmd.LUN, int(max(r.cmd.InMax, r.transfer.want)))
	if d <= 0 {
		return false
	}
	s.mu.Lock()
	r.delay = time.AfterFunc(d, r.do)
	s.recheckLater(r.delay, r.cmd.LUN, d)
	s.mu.Unlock()
	return true
}

// RecheckInterval is how often a throttled command checks whether its limits were raised.
const RecheckInterval = time.Second

// recheckLater periodically shortens a delay to the LUN's backlog, until the timer fires or is stopped.
func (s *session) recheckLater(delay *time.Timer, lun [8]byte, left time.Duration) {
	if s.backlog == nil || left <= RecheckInterval {
		return
	}
	due := time.Now().Add(left)
	time.AfterFunc(RecheckInterval, func() {
		left := min(s.backlog(lun), time.Until(due))
		s.mu.Lock() // an abort must not find the timer stopped
		defer s.mu.Unlock()
		if delay.Stop() {
			delay.Reset(left)
			s.recheckLater(delay, lun, left)
		}
	})
}

// do runs a command on a worker.
func (r *request) do() {
	s, helps := r.sess, r.helps
	if to := r.execute(); to != nil {
		to.send(&r.reply, false, true)
	} else {
		r.free()
	}
	s.answered()
	if helps != nil {
		helps.helped.Store(false)
	}
}

// execute runs a command that has all its data, and makes the reply; it returns
// the connection that gets it, nil if nobody does.
func (r *request) execute() *conn {
	s := r.sess
	if r.data != nil {
		r.cmd.Out = r.data[:r.transfer.got]
	}
	if n := int(min(r.cmd.InMax, transferMax)); n > 0 && !r.reserve(n) {
		r.transfer.spoiled = faultFull
	}
	ok := true
	if f := r.transfer.spoiled; f != 0 {
		r.res = f.result()
	} else {
		r.res, ok = r.runTask()
	}
	to := s.complete(r)
	if !ok {
		return nil
	}
	r.respond(to)
	return to
}

// respond makes the PDUs of a result: data with the status in the last of them
// if that is GOOD, or a response of its own (RFC 7143 §11.4, §11.7).
func (r *request) respond(c *conn) {
	res := &r.res
	in := res.In
	if uint32(len(in)) > r.cmd.InMax {
		in = in[:r.cmd.InMax]
	}
	flags, residual := r.residual(res)
	tag, sn := r.h.Get(pdu.TaskTag), uint32(0)
	segment, burst := int(c.segment.Load()), int(c.sess.p.maxBurst)
	together := len(in) > 0 && res.Status == scsi.Good && r.snackTag == 0
	for off := 0; off < len(in); {
		left := burst - off%burst
		n := min(len(in)-off, segment, left)
		last := off+n == len(in)
		var f byte
		number := numberNone
		if last || n == left {
			f = pdu.Final
		}
		if last && together {
			f |= pdu.HasStatus | flags
			number = numberTake
		}
		h := r.reply.add(pdu.DataIn, f, number, in[off:off+n])
		h.Set(pdu.TaskTag, tag)
		h.Set(pdu.TransferTag, pdu.NoTag)
		h.Set(pdu.DataSN, sn)
		h.Set(pdu.BufferOffset, uint32(off))
		if last && together {
			h.Set(pdu.Residual, residual)
		}
		sn++
		off += n
	}
	c.stats.dataIn.Add(uint64(sn))
	if together {
		return
	}
	var data []byte
	if n := min(len(res.Sense), senseMax); n > 0 {
		binary.BigEndian.PutUint16(r.sense[:], uint16(n))
		copy(r.sense[2:], res.Sense[:n])
		data = r.sense[:2+n]
	}
	h := r.reply.add(pdu.Response, pdu.Final|flags, numberTake, data)
	h[3] = byte(res.Status)
	h.Set(pdu.TaskTag, tag)
	h.Set(pdu.SnackTag, r.snackTag)
	h.Set(pdu.ExpDataSN, sn+r.transfer.r2tSN)
	h.Set(pdu.Residual, residual)
	c.stats.responses.Add(1)
}

// residual compares what the command transfers with what the initiator expected
// (RFC 7143 §11.4.5).
func (r *request) residual(res *scsi.Result) (flags byte, n uint32) {
	expected := uint64(r.h.Get(pdu.ExpectedLength))
	switch {
	case res.Transfer > expected:
		return pdu.Overflow, uint32(min(res.Transfer-expected, 1<<32-1))
	case res.Transfer < expected:
		return pdu.Underflow, uint32(expected - res.Transfer)
	}
	return 0, 0
}
