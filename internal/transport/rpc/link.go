package rpc

import (
	"bufio"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// link is a connection, and the form that frames have on it: in TLS (tls.go) or in
// records (record.go). Deadlines, writing and closing are the socket's own.
type link struct {
	conn     net.Conn
	socket   io.Reader
	received atomic.Uint64 // bytes
	raw      *bufio.Reader // of what arrives
	// in has the bytes of frames that were verified. It goes on after a deadline, and keeps
	// nothing of the buffer that it was given.
	in      io.Reader
	out     frameEncoder
	privacy *privacy // of records, nil otherwise
}

// frameEncoder puts frames into the form that they have on a link. What it has encoded must be
// sent, all of it and in order.
type frameEncoder interface {
	// encode adds headers and bodies to o, and then the payload, if any, of the last of them.
	// Only that may be sent from where it is.
	encode(o *output, heads, payload []byte) error
}

// Errors of a link. They have no kind: they say nothing of the peer or of what it stores.
var (
	errForged   = errors.New("the received data failed its integrity check, so it was corrupted or modified in transit")
	errCutShort = errors.New("the connection was closed in the middle of a message, so the received data is incomplete")
)

// newLink returns a link that is ready for a handshake.
func newLink(c net.Conn) *link {
	l := &link{conn: c, socket: socket.NewReader(c, nil), out: unencrypted{}}
	l.raw = bufio.NewReaderSize(counted{l.socket, &l.received}, handshakeMax)
	l.in = l.raw
	return l
}

// widen gives a link whose handshake is over a buffer of n bytes. Reads pass the small one by.
func (l *link) widen(n int) { l.raw = bufio.NewReaderSize(l.raw, n) }

func (l *link) Read(p []byte) (int, error) { return l.in.Read(p) }

// Write implements io.Writer, for a link that has no writer yet.
func (l *link) Write(p []byte) (int, error) {
	var o output
	if err := l.out.encode(&o, p, nil); err != nil {
		return 0, err
	}
	if _, err := l.conn.Write(o.bytes); err != nil {
		return 0, err
	}
	return len(p), nil
}

// peek is Peek, but that io.EOF means that nothing at all was left.
func peek(r *bufio.Reader, n int) ([]byte, error) {
	b, err := r.Peek(n)
	if err != nil && len(b) > 0 {
		return nil, cutShort(err)
	}
	return b, err
}

// cutShort returns the error of a read within a record.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errCutShort
	}
	return err
}

// counted counts the bytes that are read.
type counted struct {
	r io.Reader
	n *atomic.Uint64
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n.Add(uint64(n))
	return n, err
}
