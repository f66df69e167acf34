package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

const (
	// Port is where servers of the DNS listen.
	Port = 53
	// connectionsMax limits the TCP connections. A new connection evicts the oldest. idleMax limits the time for a
	// question and its answer.
	connectionsMax = 128
	idleMax        = 5 * time.Second
	// questionsMax is how many questions by UDP are answered in a second for one network, and
	// networksMax for how many networks.
	questionsMax = 1000
	networksMax  = 4096
)

// listen answers at an address until ctx ends.
func (s *service) listen(ctx context.Context, addr netip.Addr) error {
	at := netip.AddrPortFrom(addr, Port).String()
	pc, err := s.Addresses.ListenPacket(ctx, at)
	if err != nil {
		return err
	}
	ln, err := s.Addresses.Listen(ctx, at)
	if err != nil {
		return errors.Join(err, pc.Close())
	}
	context.AfterFunc(ctx, func() { _, _ = pc.Close(), ln.Close() }) // nothing is lost with them
	s.tasks.Go(func() { s.complain(ctx, s.datagrams(pc)) })
	s.tasks.Go(func() {
		s.complain(ctx, s.acceptor.Serve(ctx, ln, func(c net.Conn, slot *socket.Slot) {
			s.tasks.Go(func() {
				defer slot.Release()
				s.converse(ctx, c)
			})
		}))
	})
	return nil
}

// datagrams answers until the socket is closed.
func (s *service) datagrams(pc net.PacketConn) error {
	var m meter
	for b := make([]byte, datagramMax); ; {
		n, from, err := pc.ReadFrom(b)
		if err != nil {
			return err
		}
		if r := s.authority.answer(b[:n], m.count(from.(*net.UDPAddr).AddrPort().Addr(), time.Now())); r != nil {
			_, _ = pc.WriteTo(r, from) // or it asks again
		}
	}
}

// converse serves a TCP connection until it ends (RFC 7766).
func (s *service) converse(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	framed := dns.Conn{Conn: c}
	for c.SetDeadline(time.Now().Add(idleMax)) == nil {
		q, err := framed.ReadMsgHeader(nil)
		if err != nil {
			return
		}
		r := s.authority.answer(q, byTCP)
		if r == nil {
			return
		}
		if _, err := framed.Write(r); err != nil {
			return
		}
	}
}

// meter counts the datagrams of a second by the networks that they say they are from.
type meter struct {
	since time.Time
	from  map[netip.Prefix]int
}

func (m *meter) count(from netip.Addr, now time.Time) transport {
	if now.Sub(m.since) >= time.Second {
		m.since, m.from = now, map[netip.Prefix]int{}
	}
	bits := 56
	if from = from.Unmap(); from.Is4() {
		bits = 24
	}
	network := netip.PrefixFrom(from, bits).Masked()
	if n := m.from[network]; n >= questionsMax || n == 0 && len(m.from) >= networksMax {
		return byFlood
	}
	m.from[network]++
	return byUDP
}
