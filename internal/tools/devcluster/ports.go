package devcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Ports that are chosen lie below the range from which the kernel takes those
// of outgoing connections (32768 and up), so that a node that is down cannot
// lose its port to somebody's connection while nobody reserves it.
const (
	portLow   = 20000
	portHigh  = 32000
	portTries = 1000
)

// ports are the addresses of a cluster's nodes that a process keeps for them, by address:
// from when they are chosen nobody else can have them.
type ports map[string]*socket.Reservation

// choose takes n addresses that are free: from base on in order, or anywhere if base is 0.
func (p ports) choose(n, base int, taken map[string]bool) ([]string, error) {
	var out []string
	if base > 0 {
		for i := range n {
			addr := loopback(base + i)
			if taken[addr] || p.keep(addr) != nil {
				return nil, ashlar.E("dev", ashlar.Exist, addr, fmt.Errorf("the port is in use; choose another --base-port, or omit the flag to use free ports"))
			}
			out = append(out, addr)
		}
		return out, nil
	}
	for range portTries {
		if len(out) == n {
			return out, nil
		}
		addr := loopback(portLow + rand.IntN(portHigh-portLow))
		if taken[addr] || p[addr] != nil {
			continue
		}
		if r, err := socket.Reserve(addr, false); err == nil {
			p[addr] = r
			out = append(out, addr)
		}
	}
	return nil, ashlar.E("dev", ashlar.Busy, "", fmt.Errorf("cannot find %d free ports between %d and %d; choose ports with --base-port", n, portLow, portHigh))
}

// keep reserves an address that was chosen before. It fails if somebody listens there.
func (p ports) keep(addr string) error {
	if p[addr] != nil {
		return nil
	}
	r, err := socket.Reserve(addr, true)
	if err == nil {
		p[addr] = r
	}
	return err
}

// release gives all of them back. Nodes that listen go on.
func (p ports) release() {
	for _, r := range p {
		r.Release()
	}
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// listens tells whether somebody listens at an address. It does not connect, and is not in
// the way of a node that is about to listen there.
func listens(addr string) bool {
	r, err := socket.Reserve(addr, true)
	if err != nil {
		return true
	}
	r.Release()
	return false
}

// answers tells whether somebody takes connections at an address.
func answers(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return false
	}
	c.Close()
	return true
}
