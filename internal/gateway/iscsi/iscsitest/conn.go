// Package iscsitest is an iSCSI initiator for tests. It does what is asked, also
// what RFC 7143 forbids: every PDU can be made by hand. A connection is used by
// one goroutine; nothing happens on it that was not called for, but that a ping is
// answered while something else is waited for.
//
//	c, err := iscsitest.Dial(ctx, addr, iscsitest.Options{Target: "iqn.2026-01.com.example:a"})
//	r, err := c.Do(&iscsitest.Command{CDB: cdb, In: 512})
//	c.Send(&iscsitest.PDU{...}); p, err := c.Receive()
package iscsitest

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// PDU is a header and its data.
type PDU struct {
	pdu.Header
	Extra []byte // additional headers
	Data  []byte
}

// Session is what the connections of an iSCSI session share.
type Session struct {
	Options
	TSIH  uint16
	CmdSN atomic.Uint32 // the next
	tag   atomic.Uint32
}

// Conn is a connection.
type Conn struct {
	*Session
	CID       uint16
	Keys      map[string]string // what the target answered, by key
	ExpStatSN uint32
	ExpCmdSN  uint32 // what the target said last
	MaxCmdSN  uint32
	Events    []PDU // asynchronous messages that came while something else was waited for

	nc           net.Conn
	br           *bufio.Reader
	headerDigest bool
	dataDigest   bool
	wreck        byte // added to the next digests
	pending      map[uint32]*pending
	iov          net.Buffers
	ownDeadline  bool // SetDeadline was called
}

// ErrDigest is returned for a PDU whose digest is wrong.
var ErrDigest = errors.New("wrong digest")

// timeout is how long a test waits for the answer to one command or request.
const timeout = 20 * time.Second

// Connect opens a connection without logging in.
func Connect(ctx context.Context, addr string) (*Conn, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return New(nc), nil
}

// New makes a connection of one that is open.
func New(nc net.Conn) *Conn {
	_ = nc.SetDeadline(time.Now().Add(timeout))
	return &Conn{
		Session: &Session{}, Keys: map[string]string{}, nc: nc,
		br: bufio.NewReaderSize(nc, 256<<10), pending: map[uint32]*pending{},
	}
}

// Close closes the connection without a logout.
func (c *Conn) Close() error { return c.nc.Close() }

// SetDeadline sets the deadline of all later I/O. Without it, each command or request has 20 seconds.
func (c *Conn) SetDeadline(t time.Time) {
	c.ownDeadline = true
	_ = c.nc.SetDeadline(t)
}

// renewDeadline starts the timeout of a new command or request.
func (c *Conn) renewDeadline() {
	if !c.ownDeadline {
		_ = c.nc.SetDeadline(time.Now().Add(timeout))
	}
}

// Net returns the connection itself, for what is no PDU at all.
func (c *Conn) Net() net.Conn { return c.nc }

// Tag returns a new initiator task tag.
func (c *Conn) Tag() uint32 { return c.tag.Add(1) }

// Wreck makes the digests of the PDUs that follow wrong, until it is called with
// false.
func (c *Conn) Wreck(on bool) {
	c.wreck = 0
	if on {
		c.wreck = 1
	}
}

// Send sends a PDU as it is; only the lengths and digests are filled in.
func (c *Conn) Send(p *PDU) error {
	p.SetDataLen(len(p.Data))
	p.Header[4] = byte(len(p.Extra) / 4)
	head := append(append(make([]byte, 0, pdu.HeaderSize+4), p.Header[:]...), p.Extra...)
	if c.headerDigest {
		head = binary.LittleEndian.AppendUint32(head, checksum.Of(head)+uint32(c.wreck))
	}
	c.iov = append(c.iov[:0], head)
	if len(p.Data) > 0 {
		tail := make([]byte, pdu.Padding(len(p.Data)), 8)
		if c.dataDigest {
			tail = binary.LittleEndian.AppendUint32(tail, checksum.Update(checksum.Of(p.Data), tail)+uint32(c.wreck))
		}
		c.iov = append(c.iov, p.Data)
		if len(tail) > 0 {
			c.iov = append(c.iov, tail)
		}
	}
	bufs := c.iov
	_, err := bufs.WriteTo(c.nc)
	return err
}

// Receive returns the next PDU, whatever it is.
func (c *Conn) Receive() (*PDU, error) {
	p := &PDU{}
	return p, c.receive(p, nil)
}

// receive reads into p. place may give the data of a Data-In its place.
func (c *Conn) receive(p *PDU, place func(*PDU) []byte) error {
	if _, err := io.ReadFull(c.br, p.Header[:]); err != nil {
		return err
	}
	if n := p.AdditionalLen(); n > 0 {
		return errors.New("a target sent additional headers")
	}
	if c.headerDigest {
		if err := c.digest(checksum.Of(p.Header[:])); err != nil {
			return err
		}
	}
	n := p.DataLen()
	p.Data = p.Data[:0]
	if n > 0 {
		if place != nil {
			p.Data = place(p)
		}
		if len(p.Data) != n {
			p.Data = make([]byte, n)
		}
		if _, err := io.ReadFull(c.br, p.Data); err != nil {
			return err
		}
		var pad [3]byte
		if _, err := io.ReadFull(c.br, pad[:pdu.Padding(n)]); err != nil {
			return err
		}
		if c.dataDigest {
			if err := c.digest(checksum.Update(checksum.Of(p.Data), pad[:pdu.Padding(n)])); err != nil {
				return err
			}
		}
	}
	c.note(p)
	return nil
}

func (c *Conn) digest(want uint32) error {
	var b [4]byte
	if _, err := io.ReadFull(c.br, b[:]); err != nil {
		return err
	}
	if binary.LittleEndian.Uint32(b[:]) != want {
		return ErrDigest
	}
	return nil
}

// note keeps the sequence numbers of the target.
func (c *Conn) note(p *PDU) {
	c.ExpCmdSN, c.MaxCmdSN = p.Get(pdu.ExpCmdSN), p.Get(pdu.MaxCmdSN)
	switch p.Opcode() {
	case pdu.DataIn:
		if p.Header[1]&pdu.HasStatus == 0 {
			return
		}
	case pdu.R2T:
		return
	case pdu.NopIn:
		if p.Get(pdu.TaskTag) == pdu.NoTag {
			return
		}
	}
	c.ExpStatSN = p.Get(pdu.StatSN) + 1
}

// Number returns a numerical key as it was agreed, or the value that holds
// without.
func (c *Conn) Number(key string, without int) int {
	if n, err := strconv.Atoi(c.Keys[key]); err == nil {
		return n
	}
	return without
}
