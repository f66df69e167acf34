// Package diag lists and ends the TCP connections of this machine, whichever process has
// them (sock_diag(7)).
package diag

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Conn is a connection.
type Conn struct {
	Local, Remote netip.AddrPort
	Established   bool
	cookie        [2]uint32 // tells it from another between the same ports
}

// Connections returns those with a local end that is wanted; with an error, some of them.
func Connections(wanted func(local netip.AddrPort) bool) (out []Conn, err error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // who listens for both has those of IPv4 in the second
		all, failed := netlink.SocketDiagTCP(family)
		err = errors.Join(err, failed)
		for _, s := range all {
			if local := end(s.ID.Source, s.ID.SourcePort); s.State != netlink.TCP_LISTEN && wanted(local) {
				out = append(out, Conn{local, end(s.ID.Destination, s.ID.DestinationPort), s.State == netlink.TCP_ESTABLISHED, s.ID.Cookie})
			}
		}
	}
	return out, err
}

// Accepted reports whether a process has accepted the IPv4 connection from remote to a local port, and still has
// it open. A connection in the queue of a listening socket has no inode yet.
func Accepted(localPort uint16, remote netip.AddrPort) bool {
	all, _ := netlink.SocketDiagTCP(unix.AF_INET) // after an error, the connection is not in the list
	return slices.ContainsFunc(all, func(s *netlink.Socket) bool {
		return s.ID.SourcePort == localPort && end(s.ID.Destination, s.ID.DestinationPort) == remote && s.INode != 0
	})
}

func end(ip net.IP, port uint16) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), port)
}

// Destroy ends it, with a reset to the other end. That takes CAP_NET_ADMIN.
func (c Conn) Destroy() error {
	const headerSize, addrSize = 8, 16
	b := make([]byte, headerSize, headerSize+4+2*addrSize+12)
	b[0], b[1] = unix.AF_INET6, unix.IPPROTO_TCP
	if c.Local.Addr().Is4() {
		b[0] = unix.AF_INET
	}
	b = binary.BigEndian.AppendUint16(b, c.Local.Port())
	b = binary.BigEndian.AppendUint16(b, c.Remote.Port())
	for _, a := range []netip.Addr{c.Local.Addr(), c.Remote.Addr()} {
		b = append(append(b, a.AsSlice()...), make([]byte, addrSize-a.BitLen()/8)...)
	}
	b = append(b, 0, 0, 0, 0)       // any interface
	for _, word := range c.cookie { // or who listens is taken for a connection that has ended meanwhile
		b = binary.NativeEndian.AppendUint32(b, word)
	}
	r := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
	r.AddRawData(b)
	_, err := r.Execute(unix.NETLINK_INET_DIAG, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) {
		return nil // it has ended
	}
	return err
}
