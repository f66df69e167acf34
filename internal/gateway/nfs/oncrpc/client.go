package oncrpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	// resend is how long the answer to a datagram is waited for at first.
	resend = 250 * time.Millisecond
	// answerMax is the longest answer that a Client takes, in bytes.
	answerMax = 2 << 20
)

// ErrRefused says that a server did not accept a call, or who made it.
var ErrRefused = errors.New("the remote server rejected the ONC RPC call or its credentials")

// StatusError is a status other than Success.
type StatusError struct{ Status Status }

func (e StatusError) Error() string {
	return fmt.Sprintf("the RPC call failed with status %d", e.Status)
}

// Client makes calls, one at a time. After an error other than ErrRefused or a StatusError it is to be closed.
type Client struct {
	c      net.Conn
	stream *bufio.Reader // nil over UDP
	xid    uint32
}

// NewClient returns a client that calls by a connection or a connected UDP socket.
func NewClient(c net.Conn) *Client {
	x := &Client{c: c, xid: rand.Uint32()}
	if _, datagrams := c.(*net.UDPConn); !datagrams {
		x.stream = bufio.NewReader(c)
	}
	return x
}

// Close closes the connection.
func (x *Client) Close() { _ = x.c.Close() }

// Send makes a call and waits for no answer. If it has no XID it is given one.
func (x *Client) Send(ctx context.Context, c *Call, args []byte) error {
	defer context.AfterFunc(ctx, x.Close)()
	for c.XID == 0 {
		x.xid++
		c.XID = x.xid
	}
	var w xdr.Writer
	w.Uint32(0)
	c.encode(&w)
	w.Raw(args)
	w.SetUint32(0, lastFragment|uint32(w.Len()-4))
	b := w.Bytes()
	if x.stream == nil {
		b = b[4:]
	}
	_, err := x.c.Write(b)
	return err
}

// Do is Send, and returns the results. A datagram is sent again until it is answered or ctx ends.
func (x *Client) Do(ctx context.Context, c *Call, args []byte) (*xdr.Reader, error) {
	defer context.AfterFunc(ctx, x.Close)()
	for wait := resend; ; wait *= 2 {
		err := x.Send(ctx, c, args)
		if x.stream == nil {
			_ = x.c.SetReadDeadline(time.Now().Add(wait))
		}
		for err == nil {
			var b []byte
			b, err = x.receive()
			if r := xdr.NewReader(b); err == nil && r.Uint32() == c.XID && r.Uint32() == msgReply {
				return &r, decodeAnswer(&r)
			}
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if x.stream != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
	}
}

func (x *Client) receive() ([]byte, error) {
	if x.stream != nil {
		return readRecord(x.stream, nil, answerMax)
	}
	b := make([]byte, DatagramMax)
	n, err := x.c.Read(b)
	return b[:n], err
}

// encode writes the header of a call.
func (c *Call) encode(w *xdr.Writer) {
	for _, v := range []uint32{c.XID, msgCall, rpcVersion, c.Program, c.Version, c.Procedure, c.Flavor} {
		w.Uint32(v)
	}
	var cred xdr.Writer
	if c.Flavor == AuthSys {
		cred.Uint32(0) // a stamp
		cred.Text("ashlar")
		for _, v := range append([]uint32{c.UID, c.GID, uint32(len(c.Groups))}, c.Groups...) {
			cred.Uint32(v)
		}
	}
	w.Opaque(cred.Bytes())
	w.Uint32(AuthNone)
	w.Opaque(nil)
}

// decodeAnswer reads what stands before the results.
func decodeAnswer(r *xdr.Reader) error {
	if r.Uint32() != replyAccepted {
		return ErrRefused
	}
	r.Uint32() // the verifier
	r.Opaque(authBytesMax)
	if st := Status(r.Uint32()); st != Success {
		return StatusError{st}
	}
	return r.Err()
}
