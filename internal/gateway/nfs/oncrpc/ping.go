package oncrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// Ping calls procedure 0 of a program, which does nothing (RFC 5531 §12.1), at host:port by TCP.
func Ping(ctx context.Context, addr string, program, version uint32) error {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	// Each is one record, without credentials or a verifier.
	const last, xid = 1 << 31, 1
	call, success := [11]uint32{last | 40, xid, 0, 2, program, version}, [7]uint32{last | 24, xid, 1}
	var reply [7]uint32
	if err = binary.Write(c, binary.BigEndian, call); err == nil {
		err = binary.Read(c, binary.BigEndian, &reply)
	}
	switch {
	case err != nil && ctx.Err() != nil, errors.Is(err, io.EOF):
		return errors.New("no response from " + addr)
	case err == nil && reply != success:
		return errors.New("a test call was rejected by " + addr)
	}
	return err
}
