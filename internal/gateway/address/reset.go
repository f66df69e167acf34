//go:build linux

package address

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address/neighbour"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/socket/diag"
)

// connections returns those that came by an address.
func connections(a *admin.Address) ([]diag.Conn, error) {
	return diag.Connections(func(local netip.AddrPort) bool { return local.Addr() == a.Net.Addr() })
}

func (k *kernel) Reset(a *admin.Address) error {
	all, err := connections(a)
	for _, c := range all {
		err = errors.Join(err, c.Destroy())
	}
	return err
}

func (k *kernel) Clients(a *admin.Address) ([]state.AddressClient, error) { return clientsOf(a) }

// clientsOf lists the established connections of an address, including those that are not accepted yet.
func clientsOf(a *admin.Address) (out []state.AddressClient, err error) {
	all, err := connections(a)
	for _, c := range all {
		if c.Established {
			out = append(out, state.AddressClient{Port: c.Local.Port(), From: c.Remote})
		}
	}
	slices.SortFunc(out, func(a, b state.AddressClient) int {
		return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Port, b.Port))
	})
	return out, err
}

// Tickle implements Machine. It sends an acknowledgement of nothing by each connection that the
// last owner had. Who is at the other end answers with what it expects, and the kernel, which
// knows of no such connection, with a reset that is right.
func (k *kernel) Tickle(a *admin.Address, all []state.AddressClient) error {
	return tickle(a.Net.Addr(), all)
}

// tickle also works if the address is no longer on this machine.
func tickle(addr netip.Addr, all []state.AddressClient) error {
	family, level, transparent := unix.AF_INET, unix.SOL_IP, unix.IP_TRANSPARENT
	if addr.Is6() {
		family, level, transparent = unix.AF_INET6, unix.SOL_IPV6, unix.IPV6_TRANSPARENT
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	_ = unix.SetsockoptInt(fd, level, transparent, 1) // Without it, Bind reports a missing address.
	if err := unix.Bind(fd, sockaddr(addr)); err != nil {
		return os.NewSyscallError("bind", err)
	}
	// A packet to a client that does not answer ARP occupies the send buffer for seconds, and must not delay other
	// packets.
	const bufferSize = state.AddressConnectionsMax << 10
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, bufferSize) // or there is the usual
	var errs []error
	for _, c := range all {
		if c.From.Addr().Is4() == addr.Is4() {
			errs = append(errs, unix.Sendto(fd, acknowledge(addr, c), unix.MSG_DONTWAIT, sockaddr(c.From.Addr())))
		}
	}
	return cmp.Or(errs...)
}

func sockaddr(a netip.Addr) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4()}
	}
	return &unix.SockaddrInet6{Addr: a.As16()}
}

// acknowledge makes a TCP segment (RFC 9293) with nothing in it.
func acknowledge(from netip.Addr, c state.AddressClient) []byte {
	const ack, window, size = 0x10, 1234, 20
	b := binary.BigEndian.AppendUint16(nil, c.Port)
	b = binary.BigEndian.AppendUint16(b, c.From.Port())
	b = append(b, make([]byte, 8)...) // neither number is right
	b = append(b, size/4<<4, ack)
	b = binary.BigEndian.AppendUint16(b, window)
	b = append(b, 0, 0, 0, 0)
	binary.BigEndian.PutUint16(b[16:], neighbour.Checksum(from, c.From.Addr(), unix.IPPROTO_TCP, b))
	return b
}

// abandon ends a connection and sends nothing: that is what the kernel does if one that is under repair
// is disconnected (tcp_disconnect). A reset would get out from an address of IPv6 that was removed.
// A listener is left as it is.
func abandon(fd int) {
	if unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON) == nil {
		disconnect(fd)
	}
}

// disconnect resets a connection, whoever else has it open (connect(2)).
func disconnect(fd int) {
	nobody := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, _ = unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&nobody)), unsafe.Sizeof(nobody)) // or it has ended
}
