package rpc

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
)

// Records of TLS, RFC 8446 §5.1: the header is a type, a version and a length.
const (
	tlsHandshake  = 22
	tlsHeaderSize = 5
	tlsBuffer     = 32 << 10
)

// tlsBytesMax is how much a connection carries in TLS before another takes its place.
// Package tls never changes keys, and RFC 8446 §5.5 allows one 2^38.5 bytes.
const tlsBytesMax = 1 << 37

// tlsStream carries frames in TLS. It is a link's in and out.
type tlsStream struct {
	tls   *tls.Conn
	under *tlsSocket
	err   error // for the next Read
}

// tlsSocket is what a tls.Conn takes for its connection. It is never given more than the
// record that it reads, so that others can go on where it stops. After the handshake it
// writes to memory: a write of its own that met a deadline would break it for good.
type tlsSocket struct {
	net.Conn
	link    *link
	left    int  // of the record that is being read
	hurried bool // reading does not wait
	shaken  bool // the handshake is over

	mu  sync.Mutex // a leaf; who reads writes alerts
	out *output    // while frames are encoded
}

func (s *tlsSocket) Read(p []byte) (int, error) {
	raw := s.link.raw
	if s.hurried && raw.Buffered() < tlsHeaderSize {
		return 0, os.ErrDeadlineExceeded // after which a tls.Conn reads on
	}
	if s.left == 0 {
		h, err := peek(raw, tlsHeaderSize)
		if err != nil {
			return 0, err
		}
		s.left = tlsHeaderSize + int(binary.BigEndian.Uint16(h[3:]))
	}
	n, err := raw.Read(p[:min(len(p), s.left)])
	s.left -= n
	return n, cutShort(err)
}

func (s *tlsSocket) Write(p []byte) (int, error) {
	if !s.shaken {
		return s.Conn.Write(p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		return 0, errors.New("cannot write raw data to the connection after the TLS handshake (a bug in Ashlar)")
	}
	s.out.bytes = append(s.out.bytes, p...)
	return len(p), nil
}

func (s *tlsSocket) writeTo(o *output) {
	s.mu.Lock()
	s.out = o
	s.mu.Unlock()
}

func (s *tlsStream) encode(o *output, heads, payload []byte) error {
	s.under.writeTo(o)
	defer s.under.writeTo(nil)
	_, err := s.tls.Write(heads)
	if err == nil && len(payload) > 0 {
		_, err = s.tls.Write(payload)
	}
	return err
}

// Read implements io.Reader. It returns all records that have arrived, so that requests
// which came together are answered together.
func (s *tlsStream) Read(p []byte) (n int, err error) {
	if s.err != nil {
		return 0, s.err
	}
	for err == nil && n < len(p) && (n == 0 || s.under.link.raw.Buffered() > 0) {
		var k int
		s.under.hurried = n > 0
		k, err = s.tls.Read(p[n:])
		n += k
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		if alert(err, "local error") != "" || notTLS(err) {
			err = errForged
		}
		s.err = err
	}
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// alert returns the text of the alert that an error of package tls is, if that is a "local
// error" or a "remote error" as op says.
func alert(err error, op string) string {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == op {
		return e.Err.Error()
	}
	return ""
}

// notTLS tells whether an error is that of bytes which are no record of TLS.
func notTLS(err error) bool { return errors.As(err, new(tls.RecordHeaderError)) }
