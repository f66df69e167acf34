//go:build linux

package smb

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
)

// This file is the SMB 2 client of the health probes. Section numbers refer to [MS-SMB2]. The Go libraries for
// SMB do not log in anonymously, and smbclient is not installed on gateways.

const (
	smbMagic      = "\xfeSMB"
	smbHeaderSize = 64
	smbReplyMax   = 1 << 16

	smbNegotiate    = 0
	smbSessionSetup = 1
	smbTreeConnect  = 3
)

// ntStatus is the status in a reply ([MS-ERREF] 2.3.1).
type ntStatus uint32

const (
	statusPending        ntStatus = 0x00000103
	statusMoreProcessing ntStatus = 0xc0000016
	statusAccessDenied   ntStatus = 0xc0000022
	statusBadNetworkName ntStatus = 0xc00000cc
)

func (s ntStatus) Error() string {
	if s == statusBadNetworkName {
		return "NT_STATUS_BAD_NETWORK_NAME"
	}
	return fmt.Sprintf("NT status %#08x", uint32(s))
}

// smbConn is a connection with at most one request in flight.
type smbConn struct {
	io.ReadWriter
	local            netip.AddrPort
	message, session uint64
}

// withSMB calls f with a connection to smbd at a loopback address. The connection is closed when ctx ends.
func withSMB(ctx context.Context, host string, f func(*smbConn) error) error {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}} // `hosts allow` always admits this address
	conn, err := dialer.DialContext(ctx, "tcp", host+":445")
	if err != nil {
		return fmt.Errorf("smbd is not listening on %s:445", host)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // which ends the wait
	err = f(&smbConn{ReadWriter: conn, local: conn.LocalAddr().(*net.TCPAddr).AddrPort()})
	if _, ok := errors.AsType[*net.OpError](err); ok || errors.Is(err, io.EOF) {
		return errors.New("smbd is not responding") // without the port number, which would change the status each time
	}
	return err
}

// call sends a request (2.2.1.2). It returns an ntStatus unless the reply reports success.
func (c *smbConn) call(command uint16, body []byte) error {
	le, header := binary.LittleEndian, make([]byte, smbHeaderSize)
	copy(header, smbMagic)
	le.PutUint16(header[4:], smbHeaderSize)
	le.PutUint16(header[12:], command)
	le.PutUint16(header[14:], 1) // credits requested
	le.PutUint64(header[24:], c.message)
	le.PutUint64(header[40:], c.session)
	c.message++
	frame := binary.BigEndian.AppendUint32(nil, uint32(len(header)+len(body)))
	if _, err := c.Write(append(append(frame, header...), body...)); err != nil {
		return err
	}
	for {
		reply, err := c.receive()
		if err != nil {
			return err
		}
		c.session = le.Uint64(reply[40:])
		switch status := ntStatus(le.Uint32(reply[8:])); status {
		case statusPending: // the final reply follows
		case 0:
			return nil
		default:
			return status
		}
	}
}

// receive returns the next message, which has at least a header.
func (c *smbConn) receive() ([]byte, error) {
	invalid := errors.New("smbd sent an invalid reply")
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size < smbHeaderSize || size > smbReplyMax {
		return nil, invalid
	}
	reply := make([]byte, size)
	if _, err := io.ReadFull(c, reply); err != nil {
		return nil, err
	}
	if string(reply[:len(smbMagic)]) != smbMagic {
		return nil, invalid
	}
	return reply, nil
}

// negotiate offers all dialects (2.2.3). Dialect 3.1.1 requires the context SMB2_PREAUTH_INTEGRITY_CAPABILITIES.
func (c *smbConn) negotiate() error {
	le, body := binary.LittleEndian, make([]byte, 36)
	words := func(all ...uint16) {
		for _, w := range all {
			body = le.AppendUint16(body, w)
		}
	}
	dialects := []uint16{0x0202, 0x0210, 0x0300, 0x0302, 0x0311}
	body[0], body[2] = 36, byte(len(dialects))
	words(dialects...)
	words(0) // aligns the context to 8 bytes
	le.PutUint32(body[28:], uint32(smbHeaderSize+len(body)))
	le.PutUint16(body[32:], 1) // the number of contexts
	words(1, 6, 0, 0)          // the type and length of the context
	words(1, 0, 1)             // one algorithm, no salt, SHA-512
	return c.call(smbNegotiate, body)
}

// sessionSetup sends an NTLM message whose fields are all empty, as for an anonymous user (2.2.5, [MS-NLMP] 2.2.1).
func (c *smbConn) sessionSetup(messageType byte, size, flagsAt int) error {
	const flags = 0x0a01 // NTLMSSP_NEGOTIATE_UNICODE, NTLMSSP_NEGOTIATE_NTLM and anonymous
	le, body, token := binary.LittleEndian, make([]byte, 24), make([]byte, size)
	copy(token, "NTLMSSP\x00")
	token[8] = messageType
	le.PutUint32(token[flagsAt:], flags)
	body[0] = 25
	le.PutUint16(body[12:], uint16(smbHeaderSize+len(body)))
	le.PutUint16(body[14:], uint16(len(token)))
	return c.call(smbSessionSetup, append(body, token...))
}

// treeConnect opens a share whose name is ASCII (2.2.9).
func (c *smbConn) treeConnect(share string) error {
	le, body, path := binary.LittleEndian, make([]byte, 8), `\\127.0.0.1\`+share
	body[0] = 9
	le.PutUint16(body[4:], uint16(smbHeaderSize+len(body)))
	le.PutUint16(body[6:], uint16(2*len(path)))
	for _, char := range path {
		body = le.AppendUint16(body, uint16(char))
	}
	return c.call(smbTreeConnect, body)
}

// openShare logs in anonymously on a new connection, and opens a share.
func (c *smbConn) openShare(share string) error {
	const ntlmNegotiate, ntlmAuthenticate = 1, 3
	if err := c.negotiate(); err != nil {
		return err
	}
	err := c.sessionSetup(ntlmNegotiate, 32, 12)
	if errors.Is(err, statusMoreProcessing) {
		err = c.sessionSetup(ntlmAuthenticate, 64, 60)
	}
	if err != nil {
		return fmt.Errorf("anonymous login: %w", err)
	}
	return c.treeConnect(share)
}
