package oncrpc

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	// DatagramMax is the largest call and answer over UDP, in bytes.
	DatagramMax = 65507
	// readBufferSize is the requested size of the kernel's buffer for unread datagrams, in bytes.
	readBufferSize = 4 << 20
)

// tellDestinations has a socket tell to which of the machine's addresses each datagram was sent.
func tellDestinations(socket *net.UDPConn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	level, option := unix.IPPROTO_IP, unix.IP_PKTINFO
	if socket.LocalAddr().(*net.UDPAddr).IP.To4() == nil { // it tells of IPv4, too
		level, option = unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO
	}
	failed := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, 1) })
	return errors.Join(failed, err)
}

// way is how a datagram is answered: from the address that it was sent to, as clients take no other answer.
type way struct {
	socket *net.UDPConn
	to     netip.AddrPort
	from   []byte // a control message
}

func (w *way) send(b []byte) { _, _, _ = w.socket.WriteMsgUDPAddrPort(b, w.from, w.to) }

// Datagram tells whether the call came over UDP: its answer must not be above DatagramMax, and its sender may not be
// who it says.
func (c *Conn) Datagram() bool { return c.udp != nil }

// Network returns "tcp" or "udp".
func (c *Conn) Network() string {
	if c.Datagram() {
		return "udp"
	}
	return "tcp"
}

// destination returns where a datagram was sent by its control message (ip(7), ipv6(7)), and the one that has an
// answer come from there.
func destination(control []byte) (netip.Addr, []byte) {
	if len(control) < unix.SizeofCmsghdr {
		return netip.Addr{}, nil
	}
	h, data, _, err := unix.ParseOneSocketControlMessage(control)
	switch {
	case err != nil:
	case h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
		a := [4]byte(data[8:])
		return netip.AddrFrom4(a), unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: a})
	case h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
		a := [16]byte(data)
		return netip.AddrFrom16(a).Unmap(), unix.PktInfo6(&unix.Inet6Pktinfo{Addr: a})
	}
	return netip.Addr{}, nil
}

// ServeUDP is Serve for datagrams.
func (s *Server) ServeUDP(ctx context.Context, socket *net.UDPConn) error {
	defer func() { _ = socket.Close() }()
	defer context.AfterFunc(ctx, func() { _ = socket.SetReadDeadline(time.Unix(1, 0)) })()
	work, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var calls sync.WaitGroup
	err := s.receive(work, socket, &calls)
	if ctx.Err() != nil {
		err = nil
	}
	defer time.AfterFunc(stopMax, abandon).Stop()
	calls.Wait()
	return err
}

// receive has calls be carried out under work until reading fails.
func (s *Server) receive(work context.Context, socket *net.UDPConn, calls *sync.WaitGroup) error {
	if err := tellDestinations(socket); err != nil {
		return err
	}
	_ = socket.SetReadBuffer(readBufferSize)
	port := socket.LocalAddr().(*net.UDPAddr).AddrPort().Port()
	in, control := make([]byte, DatagramMax), make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	for {
		n, told, _, sender, err := socket.ReadMsgUDPAddrPort(in, control)
		if err != nil {
			return err
		}
		local, from := destination(control[:told])
		c := &Conn{
			Local: netip.AddrPortFrom(local, port), Remote: netip.AddrPortFrom(sender.Addr().Unmap().WithZone(""), sender.Port()),
			Epoch: s.epoch(), udp: &way{socket, sender, from},
		}
		b := s.buffers.Get().(*buffers)
		b.in = append(b.in[:0], in[:n]...)
		call, args := &Call{Conn: c}, xdr.NewReader(b.in)
		if err = call.decode(&args); err == nil && call.Flavor == authTLS { // there is no DTLS
			err = denied(badCredentials)
		}
		if err != nil {
			if no, is := errors.AsType[*refusal](err); is {
				c.refuse(b.out, call.XID, no)
			}
			s.buffers.Put(b)
			continue
		}
		if !s.datagrams.TryTake(c.user(), 1) { // waiting would block all clients; this one retransmits
			s.buffers.Put(b)
			continue
		}
		calls.Go(func() {
			defer s.datagrams.Give(c.user(), 1)
			s.answer(work, call, args, b)
			s.buffers.Put(b)
		})
	}
}
