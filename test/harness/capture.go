package harness

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Capture records the IPv4 packets that arrive in one network namespace.
type Capture struct{ fd int }

// StartCapture records in the calling thread's network namespace, which must belong to the test.
func StartCapture() (*Capture, error) {
	ip := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(ip))
	if err != nil {
		return nil, err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 512<<20); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &Capture{fd}, nil
}

// Packets returns the packets since the last call. It fails if the kernel has dropped any.
func (c *Capture) Packets() (all []Packet, err error) {
	for buf := make([]byte, 1<<20); ; {
		n, err := unix.Read(c.fd, buf)
		if errors.Is(err, unix.EAGAIN) {
			break
		} else if err != nil {
			return nil, err
		}
		all = append(all, append(Packet(nil), buf[:n]...))
	}
	stats, err := unix.GetsockoptTpacketStats(c.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if err == nil && stats.Drops > 0 {
		err = fmt.Errorf("the capture has missed %d packets", stats.Drops)
	}
	return all, err
}

// Close ends the capture.
func (c *Capture) Close() { _ = unix.Close(c.fd) }

// Packet is an IPv4 packet with its header.
type Packet []byte

// UsesTCPPort reports whether the packet is a TCP segment from or to a port.
func (p Packet) UsesTCPPort(port uint16) bool {
	const protocolOffset = 9
	if p[protocolOffset] != unix.IPPROTO_TCP {
		return false
	}
	tcp := p[int(p[0]&0xf)*4:]
	return binary.BigEndian.Uint16(tcp) == port || binary.BigEndian.Uint16(tcp[2:]) == port
}
