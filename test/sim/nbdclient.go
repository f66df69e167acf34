package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"
)

// The numbers of the NBD protocol that nbdClient uses.
const (
	nbdRead, nbdWrite, nbdDisconnect, nbdFlush = 0, 1, 2, 3

	nbdFUA = 1
)

// errNBDFailed is a request that the server has answered with an error.
var errNBDFailed = errors.New("the NBD request failed")

type nbdRequest struct {
	Magic          uint32
	Flags, Command uint16
	Cookie, Offset uint64
	Length         uint32
}

// nbdClient sends one request at a time to the only export of a server. It connects on demand.
type nbdClient struct {
	dial func(context.Context) (net.Conn, error)
	conn net.Conn
}

func (c *nbdClient) connect() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	if c.conn, err = c.dial(ctx); err != nil {
		return err
	}
	// Fixed newstyle without zeroes, and NBD_OPT_EXPORT_NAME with an empty name.
	const hello = "\x00\x00\x00\x03IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x00"
	var greetingAndExport [18 + 10]byte
	return c.exchange([]byte(hello), greetingAndExport[:], 2*askTimeout)
}

func (c *nbdClient) exchange(request, reply []byte, timeout time.Duration) error {
	err := c.conn.SetDeadline(time.Now().Add(timeout))
	if err == nil {
		_, err = c.conn.Write(request)
	}
	if err == nil {
		_, err = io.ReadFull(c.conn, reply)
	}
	return err
}

// try sends a request once. After any error but errNBDFailed it drops the connection, and the outcome is unknown.
func (c *nbdClient) try(r nbdRequest, data []byte, timeout time.Duration) (err error) {
	defer func() {
		if err != nil && !errors.Is(err, errNBDFailed) && c.conn != nil {
			_ = c.conn.Close()
			c.conn = nil
		}
	}()
	if c.conn == nil {
		if err := c.connect(); err != nil {
			return err
		}
	}
	r.Magic, r.Length = 0x25609513, uint32(len(data))
	request, _ := binary.Append(nil, binary.BigEndian, r) // it has a fixed size
	if r.Command == nbdWrite {
		request = append(request, data...)
	}
	var reply [16]byte
	switch err = c.exchange(request, reply[:], timeout); {
	case err != nil:
	case binary.BigEndian.Uint32(reply[4:]) != 0:
		err = errNBDFailed
	case r.Command == nbdRead:
		_, err = io.ReadFull(c.conn, data)
	}
	return err
}

func (c *nbdClient) close() {
	if c.conn != nil {
		_ = c.try(nbdRequest{Command: nbdDisconnect}, nil, askTimeout) // the server closes without a reply
	}
}
