//go:build linux

package address

import (
	"encoding/binary"
	"net/netip"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// routes asks the kernel for routes (rtnetlink(7)) by one socket, which the first question opens.
type routes struct {
	mu   sync.Mutex
	open bool
	fd   int
	buf  [1 << 10]byte
}

// own is what Local asks by.
var own routes

// Local tells whether an address is one of this machine's at this moment. It asks the kernel, which
// knows of a lifetime that ended while the process did not run, and takes microseconds. If the kernel
// can not be asked the answer is no.
func Local(addr netip.Addr) bool {
	if addr = addr.Unmap(); addr.IsLoopback() || addr.Zone() != "" { // neither floats
		return true
	}
	yes, err := own.local(addr)
	return yes && err == nil
}

// local tells whether what is sent to an address stays in the machine.
func (r *routes) local(addr netip.Addr) (yes bool, err error) {
	const (
		route     = unix.SizeofNlMsghdr      // where struct rtmsg begins
		kind      = route + 7                // its rtm_type
		attribute = route + unix.SizeofRtMsg // the only one
	)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.open {
		if r.fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE); err != nil {
			return false, os.NewSyscallError("socket", err)
		}
		r.open = true
	}
	b, e := r.buf[:attribute+unix.SizeofRtAttr], binary.NativeEndian
	clear(b)
	b = append(b, addr.AsSlice()...)
	e.PutUint32(b, uint32(len(b)))
	e.PutUint16(b[4:], unix.RTM_GETROUTE)
	e.PutUint16(b[6:], unix.NLM_F_REQUEST)
	b[route], b[route+1] = byte(family(addr)), byte(addr.BitLen())
	e.PutUint16(b[attribute:], uint16(len(b)-attribute))
	e.PutUint16(b[attribute+2:], unix.RTA_DST)
	if _, err := unix.Write(r.fd, b); err != nil {
		return false, os.NewSyscallError("write", err)
	}
	n, err := unix.Read(r.fd, r.buf[:]) // the kernel has answered within the write: with an error if there is no route
	if err != nil {
		return false, os.NewSyscallError("read", err)
	}
	return n > kind && e.Uint16(r.buf[4:]) == unix.RTM_NEWROUTE && r.buf[kind] == unix.RTN_LOCAL, nil
}

func (r *routes) close() {
	if r.open {
		_ = unix.Close(r.fd) // nothing is on its way
	}
}
