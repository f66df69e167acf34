package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs"
	"github.com/ashlarfs/ashlar/internal/plumbing"
)

// The addresses that clients of NFS mount are moved by the simulation itself, which keeps to one rule: each is
// at one gateway at a time, its head. That is harder on package nfs than what package address does. An address
// leaves a head whose sessions live, nobody is told, and the old head goes on with the calls that it has.
const (
	serverAddresses = 2
	nfsPort         = 2049
	// lastMoments is at most how long before a fault of a head its calls or answers are held up.
	lastMoments = 80 * time.Millisecond
	// An address leaves a head that is unfit after one in leaveOf looks.
	lookEvery = 100 * time.Millisecond
	leaveOf   = 8
)

// serverAddress is such an address: a1 and so on.
type serverAddress struct {
	name    string
	head    *Machine
	clients []string
	dialed  []*endpoint // the clients' ends of connections with the head
	served  []*headConn // its own
}

func (c *Cluster) makeServers() {
	for n := range min(c.conf.Mounters, serverAddresses) {
		c.servers = append(c.servers, &serverAddress{name: fmt.Sprintf("a%d", n+1), head: c.byName[gatewayName(&c.conf, n)]})
	}
}

func (c *Cluster) serverNamed(name string) *serverAddress {
	if i := slices.IndexFunc(c.servers, func(a *serverAddress) bool { return a.name == name }); i >= 0 {
		return c.servers[i]
	}
	return nil
}

func (m *Machine) nfsAddr() string { return fmt.Sprintf("%s:%d", m.name, nfsPort) }

// dial connects a client with the head.
func (a *serverAddress) dial(ctx context.Context, from string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectRetry)
	defer cancel()
	m := a.head
	c, err := m.c.net.dial(ctx, from, m.nfsAddr())
	if err != nil {
		return nil, err
	}
	if a.head != m {
		return nil, errors.Join(errors.New("the address has moved"), c.Close())
	}
	a.dialed = append(a.dialed, c.(*endpoint))
	return c, nil
}

// moveTo gives the address another head, which resets the clients' ends of connections.
func (a *serverAddress) moveTo(m *Machine) {
	m.c.trace.add("%s moves from %s to %s", a.name, a.head.name, m.name)
	dialed := a.dialed
	a.head, a.dialed, a.served = m, nil, nil
	m.c.net.Break(dialed...)
}

// fit tells whether a machine is a gateway that runs, and reaches the clients and a master.
func (a *serverAddress) fit(m *Machine) bool {
	c := m.c
	return m.roles.gateway && m.proc != nil && !m.paused && c.net.Joins(m.name, a.clients[0]) &&
		slices.ContainsFunc(c.machines, func(o *Machine) bool { return o != m && o.roles.master && c.net.Joins(m.name, o.name) })
}

// next returns the next machine after the head that is fit, or the head.
func (a *serverAddress) next() *Machine {
	all := a.head.c.machines
	at := slices.Index(all, a.head)
	for _, m := range slices.Concat(all[at+1:], all[:at]) {
		if a.fit(m) {
			return m
		}
	}
	return a.head
}

// watchHeads moves addresses away from heads that are unfit, for as long as faults begin.
func (r *run) watchHeads() {
	for n, a := range r.c.servers {
		rng := rand.New(rand.NewPCG(r.c.conf.Seed, uint64(32+n)))
		r.ends.Go(func() {
			for !r.injected {
				time.Sleep(lookEvery)
				if !a.fit(a.head) && rng.IntN(leaveOf) == 0 {
					a.moveTo(a.next())
				}
			}
		})
	}
}

// onHead carries out a fault of an address or of its head. Just before, the head's answers begin to be
// lost; or calls to be delayed, until about when the fault is over.
func (r *run) onHead(a *serverAddress, f Fault) {
	rng := rand.New(rand.NewPCG(r.c.conf.Seed, uint64(f.At)))
	for _, c := range a.served {
		if c.mute = true; f.Kind != kill && f.Kind != power && rng.IntN(2) == 0 {
			c.deafUntil = time.Now().Add(time.Duration(rng.Int64N(int64(2*f.For + 1))))
		}
	}
	r.during(f, func() {
		time.Sleep(time.Duration(rng.Int64N(int64(lastMoments))))
		from := a.head
		if f.Kind == move || f.Kind == bounce {
			if a.moveTo(a.next()); f.Kind == bounce {
				time.Sleep(f.For)
				a.moveTo(from)
			}
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		f.Who = from.name
		r.inject(f)
		r.c.net.Break(a.dialed...)
	})
}

// lostHeads draws moves of addresses and faults of their heads, some of them while the next takes over.
func lostHeads(conf Config, length time.Duration) (out Schedule) {
	if conf.Mounters == 0 {
		return nil
	}
	rng := rand.New(rand.NewPCG(conf.Seed, 31))
	kinds := []string{move, move, move, bounce, bounce, bounce, kill, kill, pause, adrift}
	if conf.has(power) {
		kinds = append(kinds, power)
	}
	var f Fault
	for i := range 4 + rng.IntN(8) {
		if i == 0 || rng.IntN(4) > 0 {
			f.At, f.Who = time.Duration(rng.Int64N(int64(length))), fmt.Sprintf("a%d", 1+rng.IntN(serverAddresses))
		}
		f.At = (f.At + time.Duration(rng.Int64N(int64(lastMoments)))).Round(time.Millisecond)
		f.Kind, f.For = kinds[rng.IntN(len(kinds))], 5*time.Millisecond<<rng.IntN(11)
		out = append(out, f)
	}
	return out
}

// serveNFS serves exports until ctx ends.
func (m *Machine) serveNFS(ctx context.Context, conf sdk.Config, gateway *sdk.Client, secret func() []byte, exports *nfs.Reloader) {
	conf.Name = "nfs " + m.name
	nfs.Run(ctx, nfs.Config{
		Name: m.name, Lease: plumbing.Sessions(gateway), Reloader: exports,
		Listen: fmt.Sprintf(":%d", nfsPort), Version3: true, Network: headNetwork{m}, Local: m.has, Secret: secret, Documents: gateway, Logger: conf.Logger,
		Dial: func(ctx context.Context) (nfs.Cluster, func(), error) {
			k, err := sdk.DialConfig(ctx, conf)
			return nfs.Of(k), func() {
				ctx, cancel := context.WithTimeout(context.Background(), gatewayStop)
				defer cancel()
				_ = k.Close(ctx) // otherwise the session is lost
			}, err
		},
	})
}

// has tells whether an address is the machine's now.
func (m *Machine) has(addr netip.Addr) bool {
	return slices.ContainsFunc(m.c.servers, func(a *serverAddress) bool { return a.head == m && ipOf(a.name).Equal(addr.AsSlice()) })
}

// headNetwork is the network as package nfs has it.
type headNetwork struct{ m *Machine }

func (n headNetwork) Listen(_ context.Context, addr string) (net.Listener, error) {
	l, err := n.m.c.net.Listen(n.m.name, n.m.name+addr)
	return headListener{l, n.m}, err
}

func (headNetwork) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return nil, errors.ErrUnsupported
}

// At implements nfs.Network: one listener serves all addresses.
func (headNetwork) At(context.Context, func(context.Context, netip.Addr)) {}

type headListener struct {
	net.Listener
	m *Machine
}

func (l headListener) Addr() net.Addr { return tcpAddr(l.Listener.Addr()) }

func (l headListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	all := l.m.c.servers
	a := all[slices.IndexFunc(all, func(a *serverAddress) bool { return slices.Contains(a.clients, raw.(*endpoint).remote) })]
	c := &headConn{portalConn: portalConn{raw}, at: a}
	a.served = append(a.served, c)
	return c, nil
}

// headConn is a connection as a head sees it.
type headConn struct {
	portalConn
	at        *serverAddress
	mute      bool      // what is written is lost
	deafUntil time.Time // what is read waits
}

func (c *headConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: ipOf(c.at.name), Port: nfsPort} }

func (c *headConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Until(c.deafUntil))
	return n, err
}

func (c *headConn) Write(p []byte) (int, error) {
	if c.mute {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
