package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/service"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What gateways serve: an image of which initiators use a few blocks, a chunk apart, and
// one of which they use a block that they reserve.
const (
	diskTarget = "iqn.2026-01.com.example:disk"
	diskBlocks = 4 // of the first
	// gatewayStop is how much of a clean stop a gateway may take.
	gatewayStop = 4 * time.Second
)

// diskSources are the images, by their logical units.
var diskSources = [...]string{"default/disk1", "default/disk2"}

// serves tells whether a machine is a gateway: the first ones of the cluster are, or where
// they stand apart those that have no other role.
func (conf *Config) serves(machine, cluster int) bool {
	if conf.Apart {
		return machine >= cluster
	}
	return machine < conf.Gateways
}

// apart is how many machines are only gateways.
func (conf *Config) apart() int {
	if conf.Apart {
		return conf.Gateways
	}
	return 0
}

// machineName names a machine: n1 and so on those of the cluster, g1 and so on what are
// only gateways.
func machineName(machine, cluster int) string {
	if machine >= cluster {
		return fmt.Sprintf("g%d", machine-cluster+1)
	}
	return fmt.Sprintf("n%d", machine+1)
}

// ipOf is the address of a machine or client: iSCSI wants one. g2 is 10.103.0.2.
func ipOf(name string) net.IP {
	n, err := strconv.Atoi(name[1:])
	if err != nil {
		panic(err) // all names are a letter and a number
	}
	return net.IPv4(10, name[0], 0, byte(n))
}

func tcpAddr(a net.Addr) net.Addr {
	name, port, err := net.SplitHostPort(a.String())
	n, perr := strconv.Atoi(port)
	if err = errors.Join(err, perr); err != nil {
		panic(err) // the network made it
	}
	return &net.TCPAddr{IP: ipOf(name), Port: n}
}

// portalConn is a connection as a portal sees it.
type portalConn struct{ net.Conn }

func (c portalConn) LocalAddr() net.Addr  { return tcpAddr(c.Conn.LocalAddr()) }
func (c portalConn) RemoteAddr() net.Addr { return tcpAddr(c.Conn.RemoteAddr()) }

type portalListener struct{ net.Listener }

func (l portalListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return portalConn{c}, nil
}

// portalOf is where initiators find a machine's gateway.
func portalOf(name string) string { return net.JoinHostPort(name, strconv.Itoa(admin.ISCSIPort)) }

// listen opens a portal of the machine.
func (m *Machine) listen(_ context.Context, _ string) (net.Listener, error) {
	l, err := m.c.net.Listen(m.name, portalOf(m.name))
	if err != nil {
		return nil, err
	}
	return portalListener{l}, nil
}

// Stands tells, as the kernel does, whether nothing has ended the connection yet.
func (e *endpoint) Stands() bool {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	return e.err == nil && !e.eof && !e.closed
}

// gatewayRole is the gateway of a process, as package node puts it together.
type gatewayRole struct {
	now     atomic.Pointer[service.Gateway]
	exports nfs.Reloader
	cancel  context.CancelFunc
	ended   chan error
}

// startGateway begins the role, which goes on by itself.
func (p *process) startGateway(local *rpc.Local, process ashlar.Incarnation) {
	m, c := p.m, p.m.c
	ctx, cancel := context.WithCancel(context.Background())
	p.gateway = &gatewayRole{cancel: cancel, ended: make(chan error, 1)}
	service.Handle(p.server, p.gateway.now.Load)
	p.server.Handle((*wire.ReloadExports)(nil).Kind(), func(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
		return nil, p.gateway.exports.Reload(ctx)
	})
	conf := plumbing.InNode(c.sessionWith(p.ring, "gateway "+m.name, m.name, m.clock), local, p.ring)
	if !c.conf.NoProofOfDeath {
		conf.Process = process
	}
	go func() { p.gateway.ended <- p.gateway.run(ctx, p, conf) }()
}

// session is how a machine's or client's process uses package client.
func (c *Cluster) session(name, host string, clk *hostClock) sdk.Config {
	return c.sessionWith(c.keyRing(host), name, host, clk)
}

// sessionWith is session with other credentials than the host's key. It uses the secret if ring is nil.
func (c *Cluster) sessionWith(ring *trust.KeyRing, name, host string, clk *hostClock) sdk.Config {
	conf := sdk.Config{
		Cluster: c.id, Masters: c.masterAddrs(), Name: name, Logger: c.logger(host), Dial: c.net.Dialer(host),
		ObjectLifetime: c.conf.ObjectLifetime,
	}
	if ring == nil {
		conf.Secret = c.secret
	}
	return plumbing.WithClock(plumbing.InNode(conf, nil, ring), clk)
}

func (g *gatewayRole) run(ctx context.Context, p *process, conf sdk.Config) error {
	m := p.m
	k, err := sdk.DialConfig(ctx, conf)
	if err != nil {
		return nil // it is stopped before it began
	}
	store, err := k.Admin().TargetStore(ctx)
	if err != nil {
		return err
	}
	g.now.Store(service.Start(service.Config{
		Name: m.name, Addr: m.addr, Portals: []string{net.JoinHostPort(ipOf(m.name).String(), strconv.Itoa(admin.ISCSIPort))},
		Cluster: watched{service.Of(k), m}, Store: store, Logger: conf.Logger, Clock: m.clock, Listen: m.listen,
	}))
	addresses := g.float(m, k)
	var served errgroup.Group
	if m.c.conf.has(withS3) {
		served.Go(func() error { return m.serveS3(ctx, conf, p.secret) })
	}
	if m.c.conf.Mounters > 0 {
		m.serveNFS(ctx, conf, k, p.secret, &g.exports)
	}
	<-ctx.Done()
	sctx, stop := context.WithTimeout(context.Background(), gatewayStop)
	defer stop()
	return errors.Join(addresses.Stop(sctx), g.now.Load().Stop(sctx), k.Close(sctx), served.Wait())
}

// stopGateway ends the role cleanly, while the process serves.
func (p *process) stopGateway() error {
	if <-p.ready; p.gateway == nil {
		return nil
	}
	old := setNode(p.node)
	p.gateway.cancel()
	setNode(old)
	if err := <-p.gateway.ended; err != nil {
		return fmt.Errorf("stop the gateway of %s: %w", p.m.name, err)
	}
	return nil
}

// makeDisk makes the image and its target.
func (r *run) makeDisk(ctx context.Context) error {
	if r.c.conf.Gateways == 0 {
		return nil
	}
	defer setNode(setNode(r.admin.node))
	k, err := sdk.DialConfig(ctx, r.c.session("administrator", r.admin.name, r.admin.clock))
	if err != nil {
		return err
	}
	store, err := k.Admin().TargetStore(ctx)
	var luns []admin.LUN
	for n, size := range []uint64{diskBlocks, 1} {
		l := admin.LUN{Number: uint8(n + 1), Source: diskSources[n]}
		var info *sdk.ImageInfo
		if luns = append(luns, l); err == nil {
			info, err = k.CreateImage(ctx, l.Source, sdk.CreateImage{Size: size * ashlar.ChunkSizeImage})
		}
		if err == nil && n == 0 {
			r.c.expect(&item{name: l.Source, inode: info.Inode, offsets: spaced(diskBlocks, ashlar.ChunkSizeImage), key: "disk"})
		}
	}
	if err == nil {
		err = store.Change(ctx, func(all *admin.Targets) error {
			_, err := all.Add(admin.Target{
				Name: diskTarget, ACL: admin.ACL{Addresses: []string{admin.AllAddresses}}, LUNs: luns,
			})
			return err
		})
	}
	if err = errors.Join(err, addAddresses(ctx, k), k.Close(ctx)); err != nil {
		return fmt.Errorf("make the disk: %w", err)
	}
	return nil
}

// stopGateways has all gateways stop in order.
func (r *run) stopGateways() error {
	var errs []error
	for _, m := range r.c.machines {
		if m.proc != nil {
			errs = append(errs, m.proc.stopGateway())
		}
	}
	return errors.Join(errs...)
}

// readDisk reads every block through every gateway, and so tells whether they serve again.
func (r *run) readDisk() error {
	for _, m := range r.c.machines {
		if !m.roles.gateway {
			continue
		}
		d := r.newInitiator(0, r.rec, m.name)
		for block := range diskBlocks + 1 {
			if err := eventually(repairTimeout, func() error { return r.c.unlessDamaged(d.read(block)) }); err != nil {
				return fmt.Errorf("read of %s through %s at the end: %w", d.keyOf(block), m.name, err)
			}
		}
		if err := d.checkReservation(); err != nil {
			return fmt.Errorf("through %s: %w", m.name, err)
		}
		d.leave()
	}
	return nil
}
