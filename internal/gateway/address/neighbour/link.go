// Package neighbour asks and tells the machines of a network who has an address: by ARP for
// IPv4, by neighbour discovery for IPv6.
package neighbour

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Packets of ARP (RFC 826) and neighbour discovery (RFC 4861), with their Ethernet headers.
const (
	etherHeader = 14
	arpSize     = etherHeader + 28
	ipv6Header  = 40
	ndSize      = etherHeader + ipv6Header + 24 // without options

	arpRequest, arpReply   = 1, 2
	icmpSolicit, icmpAdver = 135, 136
	overrides              = 0x20 // flag of an advertisement
)

var (
	broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	allNodes  = netip.MustParseAddr("ff02::1")
)

// ether begins a packet of an Ethernet type.
func ether(to, from net.HardwareAddr, kind uint16) []byte {
	return binary.BigEndian.AppendUint16(append(append([]byte{}, to...), from...), kind)
}

// arp makes an ARP packet to everybody. A probe says no sender.
func arp(op uint16, from net.HardwareAddr, sender, target netip.Addr) []byte {
	b := ether(broadcast, from, unix.ETH_P_ARP)
	b = append(b, 0, 1, 8, 0, 6, 4)
	b = binary.BigEndian.AppendUint16(b, op)
	b = append(append(b, from...), sender.AsSlice()...)
	b = append(b, make([]byte, 6)...)
	return append(b, target.AsSlice()...)
}

// neighbour makes a solicitation or an advertisement for an address.
func neighbour(kind byte, from net.HardwareAddr, sender, to, about netip.Addr) []byte {
	dst := to.As16()
	b := ether(net.HardwareAddr{0x33, 0x33, dst[12], dst[13], dst[14], dst[15]}, from, unix.ETH_P_IPV6)
	body := []byte{kind, 0, 0, 0, 0, 0, 0, 0}
	body = append(body, about.AsSlice()...)
	if kind == icmpAdver {
		body[4] = overrides
		body = append(append(body, 2, 1), from...) // the address of the link
	}
	b = append(b, 0x60, 0, 0, 0, 0, byte(len(body)), unix.IPPROTO_ICMPV6, 255)
	b = append(append(b, sender.AsSlice()...), dst[:]...)
	binary.BigEndian.PutUint16(body[2:], Checksum(sender, to, unix.IPPROTO_ICMPV6, body))
	return append(b, body...)
}

// Checksum is that of a message of an even number of bytes over IPv4 or IPv6, with the addresses
// (RFC 9293 §3.1, RFC 4443 §2.3).
func Checksum(from, to netip.Addr, protocol byte, body []byte) uint16 {
	b := append(from.AsSlice(), to.AsSlice()...)
	b = append(b, 0, 0, 0, byte(len(body)), 0, 0, 0, protocol) // adds up as IPv4's shorter one does
	b = append(b, body...)
	sum := uint32(0)
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

// solicited is where those listen who have an address (RFC 4291 §2.7.1).
func solicited(a netip.Addr) netip.Addr {
	b, to := a.As16(), netip.MustParseAddr("ff02::1:ff00:0").As16()
	copy(to[13:], b[13:])
	return netip.AddrFrom16(to)
}

// has tells whether a packet says that some machine has an address, and which.
func has(packet []byte, addr netip.Addr) (who net.HardwareAddr, yes bool) {
	if addr.Is4() {
		if len(packet) < arpSize || binary.BigEndian.Uint16(packet[12:]) != unix.ETH_P_ARP || packet[etherHeader+4] != 6 || packet[etherHeader+5] != 4 {
			return nil, false
		}
		p := packet[etherHeader:]
		sender, _ := netip.AddrFromSlice(p[14:18])
		return p[8:14], sender == addr
	}
	if len(packet) < ndSize || binary.BigEndian.Uint16(packet[12:]) != unix.ETH_P_IPV6 || packet[etherHeader+6] != unix.IPPROTO_ICMPV6 {
		return nil, false
	}
	p := packet[etherHeader+ipv6Header:]
	about, _ := netip.AddrFromSlice(p[8:24])
	return packet[6:12], p[0] == icmpAdver && about == addr
}

// advertisements is a filter (socket(7)) that passes nothing else of IPv6. What clients and the machine
// send each other would fill the socket, and an answer that finds it full is lost.
var advertisements = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: etherHeader + 6},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.IPPROTO_ICMPV6, Jf: 3},
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: etherHeader + ipv6Header},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: icmpAdver, Jf: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: ndSize},
	{Code: unix.BPF_RET | unix.BPF_K},
}

// Link is an interface, and what is asked and told there of one address.
type Link struct {
	f    *os.File
	from net.HardwareAddr
	addr netip.Addr
}

// Open opens an interface of the network namespace that the caller's thread is in.
func Open(name string, addr netip.Addr) (*Link, error) {
	i, err := net.InterfaceByName(name)
	if err != nil {
		return nil, err
	}
	if len(i.HardwareAddr) != 6 {
		return nil, errors.New(i.Name + " is not an Ethernet interface")
	}
	kind := uint16(unix.ETH_P_ARP)
	if addr.Is6() {
		kind = unix.ETH_P_IPV6
	}
	kind = kind<<8 | kind>>8
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if addr.Is6() {
		program := unix.SockFprog{Len: uint16(len(advertisements)), Filter: &advertisements[0]}
		if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program); err != nil {
			return nil, errors.Join(os.NewSyscallError("setsockopt", err), unix.Close(fd))
		}
	}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: kind, Ifindex: i.Index}); err != nil {
		return nil, errors.Join(os.NewSyscallError("bind", err), unix.Close(fd))
	}
	return &Link{os.NewFile(uintptr(fd), i.Name), i.HardwareAddr, addr}, nil
}

// Ask asks who has the address, as one does who does not have it yet (RFC 5227 §2.1.1,
// RFC 4862 §5.4.2).
func (l *Link) Ask() error {
	p := arp(arpRequest, l.from, netip.IPv4Unspecified(), l.addr)
	if l.addr.Is6() {
		p = neighbour(icmpSolicit, l.from, netip.IPv6Unspecified(), solicited(l.addr), l.addr)
	}
	_, err := l.f.Write(p)
	return err
}

// Tell tells everybody that this machine has the address: by a request and a reply, as some
// take in only the one or the other.
func (l *Link) Tell() error {
	if l.addr.Is6() {
		_, err := l.f.Write(neighbour(icmpAdver, l.from, l.addr, allNodes, l.addr))
		return err
	}
	_, err := l.f.Write(arp(arpRequest, l.from, l.addr, l.addr))
	_, again := l.f.Write(arp(arpReply, l.from, l.addr, l.addr))
	return errors.Join(err, again)
}

// Answer waits for a machine that says it has the address, and returns nil if none does in
// that time.
func (l *Link) Answer(wait time.Duration) (net.HardwareAddr, error) {
	if err := l.f.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return nil, err
	}
	b := make([]byte, 1<<11)
	for {
		n, err := l.f.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		if who, yes := has(b[:n], l.addr); yes {
			return who, nil
		}
	}
}

// Close closes it.
func (l *Link) Close() error { return l.f.Close() }
