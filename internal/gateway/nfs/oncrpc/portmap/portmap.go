// Package portmap is the service by which clients find the port of an RPC program (RFC 1833: portmap is its
// version 2, rpcbind 3 and 4). A Map answers for programs that all have one port. Where the machine runs an rpcbind,
// the Map is registered with that instead. Lookup asks another machine.
package portmap

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	// Port is where clients ask.
	Port = 111
	// CallMax is the longest call, in bytes.
	CallMax = 4 << 10

	program = 100000
	textMax = 255
	owner   = "superuser"
)

// The procedures. The last ones are not in all versions.
const (
	procNull        = 0
	procSet         = 1
	procUnset       = 2
	procGet         = 3 // GETPORT, GETADDR
	procDump        = 4
	procCallIt      = 5
	procGetTime     = 6
	procGetVersAddr = 9
	procGetAddrList = 11
)

// protocols are the networks as version 2 numbers them.
var protocols = map[string]uint32{"tcp": 6, "udp": 17}

// Program is a version of one.
type Program struct {
	Number, Version uint32
	TCPOnly         bool
}

var own = []Program{{Number: program, Version: 2}, {Number: program, Version: 3}, {Number: program, Version: 4}}

// Match tells whether a call is for one of some programs. If not it answers as an oncrpc.Handler has to.
func Match(programs []Program, c *oncrpc.Call, results *xdr.Writer) oncrpc.Status {
	lowest, highest := uint32(math.MaxUint32), uint32(0)
	for _, p := range programs {
		if p.Number != c.Program || p.TCPOnly && c.Conn.Datagram() {
			continue
		}
		if p.Version == c.Version {
			return oncrpc.Success
		}
		lowest, highest = min(lowest, p.Version), max(highest, p.Version)
	}
	if lowest > highest {
		return oncrpc.NoProgram
	}
	results.Uint32(lowest)
	results.Uint32(highest)
	return oncrpc.WrongVersion
}

// Map is programs that are served at one port, of whichever address is asked. It implements oncrpc.Handler.
// Nobody can add to it.
type Map struct {
	Programs []Program
	Port     uint16
}

// binding is where a program is served over "tcp" or "udp".
type binding struct {
	Program
	network string
	at      netip.AddrPort
}

func bindings(programs []Program, at netip.AddrPort) (all []binding) {
	for _, p := range programs {
		if all = append(all, binding{p, "tcp", at}); !p.TCPOnly {
			all = append(all, binding{p, "udp", at})
		}
	}
	return all
}

// family returns what ends the names of the binding's network and protocol family (RFC 5665, 5.1).
func (b binding) family() string {
	if b.at.Addr().Is6() {
		return "6"
	}
	return ""
}

// address returns the universal address (RFC 5665, 5.2.3), which is empty of the zero binding.
func (b binding) address() string {
	if !b.at.IsValid() {
		return ""
	}
	return fmt.Sprintf("%s.%d.%d", b.at.Addr(), b.at.Port()>>8, b.at.Port()&0xff)
}

// encode returns the binding as a version writes it.
func (b binding) encode(version uint32) []byte {
	var w xdr.Writer
	w.Uint32(b.Number)
	w.Uint32(b.Version)
	if version == 2 {
		w.Uint32(protocols[b.network])
		w.Uint32(uint32(b.at.Port()))
	} else {
		w.Text(b.network + b.family())
		w.Text(b.address())
		w.Text(owner)
	}
	return w.Bytes()
}

// readWanted reads which program is asked for, and over which network.
func readWanted(c *oncrpc.Call, r *xdr.Reader) (b binding) {
	b.Number, b.Version = r.Uint32(), r.Uint32()
	if c.Version == 2 {
		protocol := r.Uint32()
		for network, n := range protocols {
			if n == protocol {
				b.network = network
			}
		}
		return b
	}
	if b.network = strings.TrimSuffix(string(r.Opaque(textMax)), "6"); b.network == "" {
		b.network = c.Conn.Network()
	}
	return b
}

// find returns the binding that is wanted, or the zero one. Unless exact is set another version will do: its server
// tells the client which there are.
func find(all []binding, want binding, exact bool) binding {
	for _, b := range all {
		if b.Number == want.Number && b.network == want.network && (!exact || b.Version == want.Version) {
			return b
		}
	}
	return binding{}
}

func (m Map) Serve(_ context.Context, c *oncrpc.Call, r *xdr.Reader, w *xdr.Writer) oncrpc.Status {
	if st := Match(own, c, w); st != oncrpc.Success {
		return st
	}
	all := slices.Concat(bindings(own, c.Conn.Local), bindings(m.Programs, netip.AddrPortFrom(c.Conn.Local.Addr(), m.Port)))
	switch p := c.Procedure; {
	case p == procNull:
	case p == procSet, p == procUnset:
		w.Bool(false)
	case p == procGet && c.Version == 2:
		w.Uint32(uint32(find(all, readWanted(c, r), false).at.Port()))
	case p == procGet, p == procGetVersAddr && c.Version == 4:
		w.Text(find(all, readWanted(c, r), p == procGetVersAddr).address())
	case p == procDump && !c.Conn.Datagram(): // whose sender may be forged, to have another flooded
		for _, b := range all {
			w.Bool(true)
			w.Raw(b.encode(c.Version))
		}
		w.Bool(false)
	case p == procCallIt: // no call is passed on, and one that fails has no answer
		return oncrpc.Silence
	case p == procGetTime && c.Version > 2:
		w.Uint32(uint32(time.Now().Unix()))
	case p == procGetAddrList && c.Version == 4:
		listAddresses(w, all, readWanted(c, r))
	default:
		return oncrpc.NoProcedure
	}
	if r.Err() != nil {
		return oncrpc.MalformedArgs
	}
	return oncrpc.Success
}

// listAddresses implements GETADDRLIST.
func listAddresses(w *xdr.Writer, all []binding, want binding) {
	semantics := map[string]uint32{"udp": 1, "tcp": 3} // NC_TPI_CLTS, NC_TPI_COTS_ORD
	for _, b := range all {
		if b.Number == want.Number && b.Version == want.Version {
			w.Bool(true)
			w.Text(b.address())
			w.Text(b.network + b.family())
			w.Uint32(semantics[b.network])
			w.Text("inet" + b.family())
			w.Text(b.network)
		}
	}
	w.Bool(false)
}

// Welcomes implements oncrpc.Welcomer. Anybody may ask, and nobody needs to stay.
func (m Map) Welcomes(*oncrpc.Call) bool { return false }
