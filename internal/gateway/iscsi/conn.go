package iscsi

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// phase is how far a connection is.
type phase uint8

const (
	loggingIn phase = iota
	fullFeature
	gone
)

// conn is one connection.
type conn struct {
	server *Server
	ln     net.Listener
	nc     net.Conn
	slot   *socket.Slot
	from   netip.AddrPort
	to     netip.AddrPort
	out    *sender
	stats  counters

	// Set by the login, constant from then on.
	sess *session
	cid  uint16
	p    connParams

	segment atomic.Uint32 // the most data of a PDU to the initiator

	role   atomic.Uint64 // work.go
	helped atomic.Bool   // a worker runs a command concurrently with the reader

	// Of the reader.
	br     *bufio.Reader
	text   exchange
	trial  int // after how many commands for workers the next trial is: work.go
	handed int // since the last
	dated  dated

	awaited awaited

	// Guarded by Server.mu.
	phase     phase
	roleSeen  uint64    // of Server.relieve
	keepAlive keepAlive // of Server.watch

	closing   atomic.Bool
	dismissed atomic.Bool // logged out: nobody takes its tasks over
}

func newConn(s *Server, ln net.Listener, nc net.Conn) *conn {
	c := &conn{server: s, ln: ln, nc: nc, out: newSender(nc), from: addrPort(nc.RemoteAddr()), to: addrPort(nc.LocalAddr())}
	c.p, c.trial = defaultConn, trialFirst
	c.dated.since = scsi.Timestamp()
	c.br = bufio.NewReaderSize(socket.NewReader(nc, s.o.Valid), readBuffer)
	return c
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		p := t.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	return netip.AddrPort{}
}

// run logs in and serves until the connection ends, or until another reader
// took over.
func (c *conn) run() {
	err := c.login()
	if err != nil {
		c.fail(err)
		c.server.setPhase(c, gone)
		return
	}
	switch {
	case c.sess.nexus == nil: // it counts as one that logs in
		_ = c.nc.SetDeadline(time.Now().Add(discoveryMax))
	case c.slot.Admit():
		c.server.setPhase(c, fullFeature)
		c.sess.follow.Do(func() { c.server.running.Go(c.sess.followNexus) })
	default:
		c.end(errEvicted)
		return
	}
	c.serve()
}

var errEvicted = errors.New("connection closed because too many logins were in progress")

// errRelieved ends a reader in whose place another one reads.
var errRelieved = errors.New("another goroutine took over reading the iSCSI connection (an internal signal, not a failure)")

// serve is the reader in full feature phase.
func (c *conn) serve() {
	for {
		if !c.holdsPDU() {
			c.flush()
		}
		err := c.next()
		if err == nil {
			continue
		}
		if errors.Is(err, errRelieved) {
			return
		}
		c.end(err)
		return
	}
}

// holdsPDU tells whether a whole PDU was received that is not read yet.
func (c *conn) holdsPDU() bool {
	n := c.br.Buffered()
	if n < pdu.HeaderSize {
		return false
	}
	b, _ := c.br.Peek(pdu.HeaderSize)
	h := (*pdu.Header)(b)
	return n >= pdu.HeaderSize+h.AdditionalLen()+h.DataLen()
}

// end is the reader's last act.
func (c *conn) end(err error) {
	c.fail(err)
	if !c.closing.Load() && !errors.Is(err, io.EOF) {
		c.server.o.Log.Info("iscsi: connection lost", "initiator", c.sess.who.Name, "addr", c.from, "err", c.out.reason())
	}
	c.sess.leave(c, err)
	c.server.setPhase(c, gone)
}

// wrong is an error of the peer's that ends the connection.
func wrong(format string, args ...any) error { return fmt.Errorf("protocol error: "+format, args...) }

// next reads and handles one PDU.
func (c *conn) next() error {
	var h pdu.Header
	extra, err := c.readHeader(&h)
	if err != nil {
		return err
	}
	c.stats.received.Add(1)
	if c.sess.p.errorRecovery > 0 {
		c.acknowledge(h.Get(pdu.ExpStatSN))
	}
	n := h.DataLen()
	if n > int(c.p.receive) {
		return wrong("a PDU has %d bytes of data, but the negotiated limit is %d", n, c.p.receive)
	}
	switch h.Opcode() {
	case pdu.Command:
		return c.command(&h, extra)
	case pdu.DataOut:
		return c.dataOut(&h)
	}
	return c.other(&h)
}

// readHeader reads a header with its digest and what is additional to it, which
// is valid until the next read.
func (c *conn) readHeader(h *pdu.Header) (extra []byte, err error) {
	b, err := c.br.Peek(pdu.HeaderSize)
	if err != nil {
		if len(b) > 0 && errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	*h = pdu.Header(b)
	size := pdu.HeaderSize + h.AdditionalLen()
	if size == pdu.HeaderSize && !c.p.headerDigest {
		_, err = c.br.Discard(size)
		return nil, err
	}
	whole := size
	if c.p.headerDigest {
		whole += 4
	}
	if b, err = c.br.Peek(whole); err != nil {
		return nil, err
	}
	if c.p.headerDigest && binary.LittleEndian.Uint32(b[size:]) != checksum.Of(b[:size]) {
		return nil, errHeaderDigest
	}
	_, err = c.br.Discard(whole)
	return b[pdu.HeaderSize:size], err
}

// The errors of digests. After a wrong header digest it is not known where the
// next PDU begins (RFC 7143 §7.8).
var (
	errHeaderDigest = wrong("the iSCSI header digest does not match, so the PDU was corrupted in transit")
	errDataDigest   = wrong("the iSCSI data digest does not match, so the data was corrupted in transit")
)

// readData fills p with the data of a PDU and checks padding and digest.
func (c *conn) readData(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	if _, err := io.ReadFull(c.br, p); err != nil {
		return err
	}
	c.stats.receivedBytes.Add(uint64(len(p)))
	n := pdu.Padding(len(p))
	if c.p.dataDigest {
		n += 4
	}
	if n == 0 {
		return nil
	}
	tail, err := c.br.Peek(n)
	if err != nil {
		return err
	}
	if c.p.dataDigest {
		crc := checksum.Update(checksum.Of(p), tail[:n-4])
		if crc != binary.LittleEndian.Uint32(tail[n-4:]) {
			err = errDataDigest
		}
	}
	if _, derr := c.br.Discard(n); derr != nil {
		return derr
	}
	return err
}

// skipData reads past the data of a PDU.
func (c *conn) skipData(n int) error {
	if n == 0 {
		return nil
	}
	n += pdu.Padding(n)
	if c.p.dataDigest {
		n += 4
	}
	_, err := c.br.Discard(n)
	return err
}
