package iscsi

import (
	"encoding/binary"
	"net"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// numbering says what a PDU of the target does with the connection's status
// sequence number (RFC 7143 §4.2.2.2).
type numbering uint8

const (
	numberNone numbering = iota // the field is reserved
	numberShow                  // it carries the next number and does not use it
	numberTake                  // it has a number of its own
)

// outgoing is a PDU to be sent.
type outgoing struct {
	head   [pdu.HeaderSize + 4]byte // header and its digest
	data   []byte
	tail   [8]byte // padding and data digest
	tailed int
	number numbering
}

func (p *outgoing) header() *pdu.Header { return (*pdu.Header)(p.head[:pdu.HeaderSize]) }

// reply is some PDUs that are sent one after the other. It belongs to the
// connection from send on.
type reply struct {
	pdus  []outgoing
	owner *request // freed when nobody needs the reply any more; nil if there is none
	last  bool     // nothing comes after it on this connection
	// written is called, if not nil, when the reply and all before it are.
	written func()
}

// add appends a PDU with an empty header.
func (r *reply) add(op pdu.Opcode, flags byte, number numbering, data []byte) *pdu.Header {
	if len(r.pdus) < cap(r.pdus) {
		r.pdus = r.pdus[:len(r.pdus)+1]
	} else {
		r.pdus = append(r.pdus, outgoing{})
	}
	p := &r.pdus[len(r.pdus)-1]
	h := p.header()
	*h = pdu.Header{0: byte(op), 1: flags}
	h.SetDataLen(len(data))
	p.data, p.number, p.tailed = data, number, 0
	return h
}

// Limits of what waits to be sent on a connection.
const (
	// batchMax is how many replies found at once wait for each other, and
	// batchBytes how much data they may hold together: an initiator that takes in
	// what it has asked for does not wait for the rest meanwhile.
	batchMax   = 16
	batchBytes = 64 << 10
	// repliesMax is how many replies wait before the connection is read on, for
	// requests that the command window does not bound.
	repliesMax = 256
)

// sender puts replies on a connection in the order in which they were numbered.
// Whoever finds it idle writes; what is queued meanwhile leaves with one system
// call.
type sender struct {
	conn   net.Conn
	direct *socket.Writer // nil if conn is no socket; of whoever set busy

	mu      sync.Mutex
	notFull sync.Cond // signalled when queue was taken
	err     error     // set once
	busy    bool      // somebody writes
	statSN  uint32    // the next
	queue   []*reply
	held    int      // bytes of data in queue
	sent    []*reply // written, but not acknowledged: recovery.go

	// Of whoever set busy.
	active []*reply
	bufs   net.Buffers
	rest   net.Buffers // what the socket did not take at once
}

func newSender(c net.Conn) *sender {
	s := &sender{conn: c, direct: socket.NewWriter(c)}
	s.notFull.L = &s.mu
	return s
}

// send numbers a reply and writes it, unless hold asks that it waits for flush.
// Only with wait may that block; else whatever the socket does not take at once
// is left to a worker.
func (c *conn) send(r *reply, hold, wait bool) {
	o := c.out
	o.mu.Lock()
	if o.err != nil {
		o.mu.Unlock()
		c.retire(r)
		return
	}
	for i := range r.pdus {
		c.stamp(&r.pdus[i])
		o.held += len(r.pdus[i].data)
	}
	o.queue = append(o.queue, r)
	if o.busy || hold && len(o.queue) < batchMax && o.held < batchBytes {
		o.mu.Unlock()
		return
	}
	o.busy = true
	o.mu.Unlock()
	c.write(wait)
}

func (r *reply) gone() {
	if r.owner != nil {
		r.owner.free()
	}
}

// stamp sets what is known only now. out.mu must be held.
func (c *conn) stamp(p *outgoing) {
	h, o := p.header(), c.out
	if p.number != numberNone {
		h.Set(pdu.StatSN, o.statSN)
		if p.number == numberTake {
			o.statSN++
		}
	}
	if s := c.sess; s != nil {
		h.Set(pdu.ExpCmdSN, s.expCmd.Load())
		h.Set(pdu.MaxCmdSN, s.maxCmd.Load())
	}
	c.finish(p)
}

// finish adds padding and digests.
func (c *conn) finish(p *outgoing) {
	if len(p.data) > 0 {
		p.tailed = pdu.Padding(len(p.data))
		clear(p.tail[:p.tailed])
		if c.p.dataDigest {
			crc := checksum.Update(checksum.Of(p.data), p.tail[:p.tailed])
			binary.LittleEndian.PutUint32(p.tail[p.tailed:], crc)
			p.tailed += 4
		}
	}
	if c.p.headerDigest {
		binary.LittleEndian.PutUint32(p.head[pdu.HeaderSize:], checksum.Of(p.head[:pdu.HeaderSize]))
	}
}

// flush writes what waits, without blocking.
func (c *conn) flush() {
	o := c.out
	o.mu.Lock()
	if o.busy || len(o.queue) == 0 {
		o.mu.Unlock()
		return
	}
	o.busy = true
	o.mu.Unlock()
	c.write(false)
}

// write sends until nothing is queued. The caller has set busy.
func (c *conn) write(wait bool) {
	o := c.out
	for {
		if len(o.rest) == 0 {
			if !c.gather() {
				return
			}
		}
		if o.direct != nil {
			for len(o.rest) > 0 {
				part := o.rest[:min(len(o.rest), socket.BuffersMax)]
				size := 0
				for _, b := range part {
					size += len(b)
				}
				n := o.direct.Write(part)
				o.rest = socket.Beyond(o.rest, n)
				if n < size {
					break
				}
			}
		}
		if len(o.rest) > 0 {
			if !wait {
				c.server.work(jobFunc(func() { c.write(true) }))
				return
			}
			if _, err := o.rest.WriteTo(o.conn); err != nil {
				c.fail(err)
				c.retireAll()
				return
			}
		}
		c.retireAll()
	}
}

// gather takes what is queued; false if there is nothing, and then nobody is
// busy any more.
func (c *conn) gather() bool {
	o := c.out
	o.mu.Lock()
	if o.err != nil || len(o.queue) == 0 {
		o.busy = false
		o.mu.Unlock()
		return false
	}
	o.active, o.queue, o.held = o.queue, o.active[:0], 0
	o.notFull.Broadcast()
	o.mu.Unlock()
	head, sent := pdu.HeaderSize, uint64(0)
	if c.p.headerDigest {
		head += 4
	}
	bufs := o.bufs[:0]
	for _, r := range o.active {
		for i := range r.pdus {
			p := &r.pdus[i]
			bufs = append(bufs, p.head[:head])
			if len(p.data) > 0 {
				bufs = append(bufs, p.data)
				sent += uint64(len(p.data))
			}
			if p.tailed > 0 {
				bufs = append(bufs, p.tail[:p.tailed])
			}
		}
	}
	c.stats.sent.Add(sent)
	o.bufs, o.rest = bufs, bufs
	return true
}

// retireAll gives back what was written.
func (c *conn) retireAll() {
	o := c.out
	clear(o.bufs)
	o.rest = nil
	for i, r := range o.active {
		o.active[i] = nil
		c.retire(r)
	}
}

// retire is told of a reply that was written, or will never be: it is given back,
// unless recovery was agreed to and the initiator may not have it yet.
func (c *conn) retire(r *reply) {
	if r.last {
		c.farewell()
	}
	if r.written != nil {
		r.written()
	}
	if c.sess == nil || c.sess.p.errorRecovery == 0 || !c.retain(r) {
		r.gone()
	}
}

// waitNotFull waits until the queue of replies is below its limit.
func (o *sender) waitNotFull() {
	o.mu.Lock()
	for o.err == nil && len(o.queue) >= repliesMax {
		o.notFull.Wait()
	}
	o.mu.Unlock()
}

// reason returns why the connection was closed.
func (o *sender) reason() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// fail closes the connection; its reader notices. What is queued is dropped, and so
// is what comes later.
func (c *conn) fail(err error) {
	o := c.out
	o.mu.Lock()
	first := o.err == nil
	if first {
		o.err = err
	}
	dropped := append(o.sent, o.queue...)
	o.queue, o.sent = nil, nil
	o.notFull.Broadcast()
	o.mu.Unlock()
	_ = c.nc.Close()
	c.awaited.end()
	for _, r := range dropped {
		c.retire(r)
	}
}
