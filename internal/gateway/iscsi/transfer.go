package iscsi

import (
	"errors"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// transfer is how the data of a write arrives: with the command, then
// unsolicited as far as was agreed, then in bursts that the target asks for, up to
// MaxOutstandingR2T of them ahead.
//
//	0        immediate     firstBurst     until            asked      want
//	|------------|-------------|------------|----------------|----------|
//	   Command       Data-Out     R2T, Data-Out   R2T, R2T
//
// Data comes in order: every Data-Out must begin at got. One that does not, or
// whose digest is wrong, spoils the command: the rest of what was asked for is dropped,
// and it ends with CHECK CONDITION without having run (RFC 7143 §7.8, §7.9).
type transfer struct {
	want    uint32 // bytes that are taken
	got     uint32
	until   uint32 // the end of the burst that may come now; got if none may
	asked   uint32 // the end of what was asked for, while open is not 0
	open    uint32 // bursts that were asked for and have not ended
	tag     uint32 // what the Data-Out PDUs carry
	dataSN  uint32 // of the next
	r2tSN   uint32 // of the next, so their number
	spoiled fault  // if set: the data is read and dropped
}

// awaits tells whether data is on its way.
func (t *transfer) awaits() bool { return t.open > 0 || t.got < t.until }

// fault is why a command ends without having run: the additional sense code and
// its qualifier (RFC 7143 §11.4.7.2), or a status.
type fault uint16

const (
	faultUnexpected fault = 0x0c0c // unexpected unsolicited data
	faultAmount     fault = 0x0c0d // not enough unsolicited data
	faultMissing    fault = 0x4705 // protocol service CRC error
	faultFull       fault = 0xffff // TASK SET FULL: there is no memory for the data
)

// result is what a command with a fault comes to.
func (f fault) result() scsi.Result {
	if f == faultFull {
		return scsi.Result{Status: scsi.TaskSetFull}
	}
	const abortedCommand = 0x0b
	return scsi.Result{Status: scsi.CheckCondition, Sense: []byte{
		0: 0x70, 2: abortedCommand, 7: 10, 12: byte(f >> 8), 13: byte(f), 17: 0,
	}}
}

// expect prepares for the data of a write that came with n bytes of it.
func (r *request) expect(p *params, n uint32) error {
	t := &r.transfer
	length := r.h.Get(pdu.ExpectedLength)
	t.want = min(length, transferMax)
	t.got, t.tag = n, pdu.NoTag
	unsolicited := min(p.firstBurst, t.want)
	switch {
	case n > 0 && !p.immediateData:
		return wrong("received immediate data, but ImmediateData=No was negotiated")
	case n > unsolicited:
		return wrong("received %d bytes of immediate data, but the limit is %d", n, unsolicited)
	case r.h.IsFinal():
		t.until = n
	case p.initialR2T:
		return wrong("received unsolicited data, but InitialR2T=Yes was negotiated")
	default:
		t.until = unsolicited
	}
	if t.want == 0 {
		return nil
	}
	if r.reserve(int(t.want)) {
		r.data = buffers.Get(int(t.want))
	} else {
		t.spoiled = faultFull
	}
	return nil
}

// solicit asks for the next bursts of a command; it returns true if all data is
// there and the command is the caller's to run.
func (c *conn) solicit(r *request) bool {
	s := c.sess
	s.mu.Lock()
	t := &r.transfer
	if r.ready || !r.begun || r.aborted || s.ending || t.open == 0 && t.got < t.until {
		s.mu.Unlock()
		return false
	}
	if t.open == 0 && (t.got == t.want || t.spoiled != 0) {
		r.ready = true
		s.mu.Unlock()
		return true
	}
	if t.open == 0 { // what is asked for ahead has the tag of what comes first
		t.until, t.asked, t.dataSN = t.got+min(s.p.maxBurst, t.want-t.got), t.got, 0
		t.tag = c.server.transferTag()
	}
	var out *reply
	for t.open < s.p.maxR2T && t.asked < t.want && t.spoiled == 0 {
		if out == nil {
			out = &reply{}
		}
		n := min(s.p.maxBurst, t.want-t.asked)
		r.ask(out, t.r2tSN, t.asked, n)
		t.asked += n
		t.r2tSN++
		t.open++
	}
	s.mu.Unlock()
	if out != nil {
		c.send(out, false, false)
	}
	return false
}

// ask adds a request for data to a reply. session.mu must be held.
func (r *request) ask(out *reply, sn, from, n uint32) {
	h := out.add(pdu.R2T, pdu.Final, numberShow, nil)
	h.SetLUN(r.cmd.LUN)
	h.Set(pdu.TaskTag, r.h.Get(pdu.TaskTag))
	h.Set(pdu.TransferTag, r.transfer.tag)
	h.Set(pdu.R2TSN, sn)
	h.Set(pdu.BufferOffset, from)
	h.Set(pdu.DesiredLength, n)
}

// ended is told of the last PDU of a burst; length is that of the others.
func (t *transfer) ended(length uint32) {
	if t.open > 0 {
		t.open--
	}
	if t.open == 0 {
		t.until = t.got
		return
	}
	t.until, t.dataSN = min(t.until+length, t.asked), 0
}

// dataOut receives data of a write (RFC 7143 §11.7).
func (c *conn) dataOut(h *pdu.Header) error {
	s, n := c.sess, uint32(h.DataLen())
	c.stats.dataOut.Add(1)
	s.mu.Lock()
	r := s.tasks[h.Get(pdu.TaskTag)]
	if r == nil || r.ready || r.conn != c || r.h.Opcode() != pdu.Command {
		s.mu.Unlock()
		return c.skipData(int(n)) // of a task that was aborted
	}
	t := &r.transfer
	f := t.check(h, n, &r.cmd.LUN)
	again := f == faultMissing && s.p.errorRecovery > 0 // what is missing is asked for again
	if f != 0 && !again && t.spoiled == 0 {
		t.spoiled = f
	}
	at := t.got
	r.receiving = true
	s.mu.Unlock()
	var err error
	if t.spoiled == 0 && !again {
		err = c.readData(r.data[at : at+n])
	} else {
		err = c.skipData(int(n))
	}
	s.mu.Lock()
	r.receiving = false
	if s.ending {
		mine := !r.ready
		if mine { // nobody else gives it up
			r.ready = true
			delete(s.tasks, r.h.Get(pdu.TaskTag))
		}
		s.mu.Unlock()
		if mine {
			r.drop()
		}
		return err
	}
	if err != nil && !errors.Is(err, errDataDigest) {
		s.mu.Unlock()
		return err
	}
	t.dataSN++
	switch {
	case again, err != nil && s.p.errorRecovery > 0:
	case err != nil:
		t.spoiled = faultMissing
	case t.spoiled == 0:
		t.got += n
	}
	if h.IsFinal() {
		t.ended(s.p.maxBurst)
	}
	if r.aborted {
		s.moved.Broadcast()
	}
	s.mu.Unlock()
	if err != nil {
		c.reject(pdu.DataDigestError, h)
	}
	if c.solicit(r) {
		return c.start(r)
	}
	return nil
}

// check verifies every field that says where data belongs.
func (t *transfer) check(h *pdu.Header, n uint32, lun *[8]byte) fault {
	switch {
	case t.got == t.until || t.tag != pdu.NoTag && h.Get(pdu.TransferTag) == pdu.NoTag:
		return faultUnexpected
	case h.Get(pdu.TransferTag) != t.tag, t.tag != pdu.NoTag && h.LUN() != *lun,
		h.Get(pdu.DataSN) != t.dataSN, h.Get(pdu.BufferOffset) != t.got:
		return faultMissing
	case n > t.until-t.got:
		return faultAmount
	case t.got+n == t.until && !h.IsFinal(), t.got+n < t.until && h.IsFinal() && t.tag != pdu.NoTag:
		return faultAmount
	}
	return 0
}

// transferTag returns a tag that no transfer has.
func (s *Server) transferTag() uint32 {
	for {
		if t := s.lastTag.Add(1); t != pdu.NoTag {
			return t
		}
	}
}
