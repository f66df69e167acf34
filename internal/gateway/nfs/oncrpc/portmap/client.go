package portmap

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// Socket is where the rpcbind of a machine takes registrations.
const Socket = "/run/rpcbind.sock"

// Lookup asks the portmapper of host, to which c is connected over network, for the port of a program.
func Lookup(ctx context.Context, c *oncrpc.Client, host netip.Addr, network string, p Program) (port uint16, err error) {
	version := uint32(2) // which all have, but it knows no IPv6
	if host.Is6() {
		version = 3
	}
	r, err := c.Do(ctx, &oncrpc.Call{Program: program, Version: version, Procedure: procGet}, binding{p, network, netip.AddrPortFrom(host, 0)}.encode(version))
	switch {
	case err != nil:
		return 0, err
	case version == 2:
		port = uint16(r.Uint32())
	default:
		port = portOf(string(r.Opaque(textMax)))
	}
	if port == 0 {
		return 0, fmt.Errorf("%s has not registered RPC program %d version %d over %s", host, p.Number, p.Version, network)
	}
	return port, nil
}

// portOf returns the port of a universal address, 0 if it is none.
func portOf(address string) (port uint16) {
	parts := strings.Split(address, ".")
	if len(parts) < 3 {
		return 0
	}
	for _, s := range parts[len(parts)-2:] {
		n, err := strconv.ParseUint(s, 10, 8)
		if err != nil {
			return 0
		}
		port = port<<8 | uint16(n)
	}
	return port
}

// registration is what an rpcbind has one address for.
type registration struct {
	program, version uint32
	netid            string
}

// readRegistered reads the answer to DUMP of version 3, and returns the port of each.
func readRegistered(r *xdr.Reader) (map[registration]uint16, error) {
	ports := map[registration]uint16{}
	for r.Bool() {
		x := registration{r.Uint32(), r.Uint32(), string(r.Opaque(textMax))}
		ports[x] = portOf(string(r.Opaque(textMax)))
		r.Opaque(textMax) // its owner
	}
	return ports, r.Err()
}

// Register has the rpcbind at a socket tell of the programs, as far as it does not yet. What another server has
// registered stays its own, and is an error.
func (m Map) Register(ctx context.Context, socket string) error {
	var taken []uint32
	err := m.each(ctx, socket, func(c *oncrpc.Client, b binding, port uint16) error {
		if port == 0 {
			return tell(ctx, c, procSet, b)
		}
		if port != m.Port && !slices.Contains(taken, b.Number) {
			taken = append(taken, b.Number)
		}
		return nil
	})
	if err == nil && len(taken) > 0 {
		err = fmt.Errorf("other servers have registered the RPC programs %d with rpcbind: find them with `rpcinfo -p` and stop them", taken)
	}
	return err
}

// Unregister undoes Register.
func (m Map) Unregister(ctx context.Context, socket string) error {
	return m.each(ctx, socket, func(c *oncrpc.Client, b binding, port uint16) error {
		if port != m.Port {
			return nil
		}
		return tell(ctx, c, procUnset, b)
	})
}

// each calls f for every binding of the map, with the port that the rpcbind at a socket has for it.
func (m Map) each(ctx context.Context, socket string, f func(c *oncrpc.Client, b binding, port uint16) error) error {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	c := oncrpc.NewClient(conn)
	defer c.Close()
	r, err := c.Do(ctx, &oncrpc.Call{Program: program, Version: 3, Procedure: procDump}, nil)
	if err != nil {
		return err
	}
	ports, err := readRegistered(r)
	for _, everywhere := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		for _, b := range bindings(m.Programs, netip.AddrPortFrom(everywhere, m.Port)) {
			if err == nil {
				err = f(c, b, ports[registration{b.Number, b.Version, b.network + b.family()}])
			}
		}
	}
	return err
}

// tell makes the call SET or UNSET.
func tell(ctx context.Context, c *oncrpc.Client, procedure uint32, b binding) error {
	r, err := c.Do(ctx, &oncrpc.Call{Program: program, Version: 3, Procedure: procedure}, b.encode(3))
	if err == nil && !r.Bool() {
		err = fmt.Errorf("rpcbind rejected the request for RPC program %d version %d", b.Number, b.Version)
	}
	return err
}
