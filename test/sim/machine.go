package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Machine is one computer: a clock, disks, a place in the network, and a
// process of Ashlar that runs on it or does not.
type Machine struct {
	c       *Cluster
	name    string
	addr    string
	rack    string
	roles   roles
	clock   *hostClock
	disks   []*Disk // the first holds the data directory
	boots   int
	crashes int // how often the process ended itself

	proc   *process // nil while none runs
	paused bool
	on     bool // it has power

	mustJoin bool // it needs a token before it can start, in a run with certificates

	awaited  chan struct{} // closed when a change is sent to its gateway; nil if nobody waits
	stranded []*stranded   // while it is paused
}

type roles struct{ master, chunkserver, gateway bool }

// process is one life of a node, as package node puts it together.
type process struct {
	m      *Machine
	node   uint32 // of its goroutines
	ready  chan struct{}
	err    error // why it did not start, once ready is closed
	server *rpc.Server
	client *rpc.Client
	served chan struct{}
	fs     machineFS

	ring       *trust.KeyRing     // nil in a run without certificates
	stopKeeper context.CancelFunc // likewise

	stopping, stopped bool // a clean stop has begun, or is complete

	master      *master.Role
	chunkserver *chunkserver.Server
	gateway     *gatewayRole
	witnesses   *masterconn.Liveness
	watchdog    *watchdog // nil without proof of death
}

// start runs a new process on the machine. It comes up by itself.
func (m *Machine) start() {
	if m.proc != nil || !m.on {
		return
	}
	p := &process{m: m, node: m.c.newNode(), ready: make(chan struct{}), served: make(chan struct{}), fs: mount(m.disks)}
	m.proc = p
	if m.roles.chunkserver {
		m.c.chunkserverStarts++
	}
	m.c.trace.add("start %s", m.name)
	old := setNode(p.node)
	go func() {
		defer close(p.ready)
		p.err = p.start()
		if exNodeFailure.applies(p.err != nil) {
			m.c.trace.add("start of %s failed: %v", m.name, p.err)
		}
	}()
	setNode(old)
}

func (p *process) start() error {
	m, c := p.m, p.m.c
	log := slog.New(scrubLog{diskFailureLog{c.logger(m.name).Handler(), &c.diskFailure}, &c.findings})
	if err := p.loadCredentials(); err != nil {
		return err
	}
	id := rpc.Identity{
		Cluster: c.id, Role: wire.RoleNode, Name: m.name, Incarnation: ashlar.Incarnation(c.random()), Secret: c.secret, KeyRing: p.ring,
	}
	local := rpc.NewLocal()
	p.server = rpc.NewServer(id, rpc.ServerOptions{Local: local, Addrs: []string{m.addr}, Clock: m.clock, Logger: log})
	p.client = rpc.NewClient(id, rpc.ClientOptions{Local: local, Clock: m.clock, Logger: log, Dial: c.net.Dialer(m.name), Mislay: c.net.Mislayer(m.name)})
	ln, err := c.net.Listen(m.name, m.addr)
	if err != nil {
		return err
	}
	if m.roles.master {
		p.master, err = master.Start(master.Config{
			Name: m.name, Addr: m.addr, Cluster: c.id, Secret: c.secret, KeyRing: p.ring, Dir: m.disks[0].path + "/master", FS: p.fs,
			Chunkserver: m.roles.chunkserver, Masters: c.masterPeers(), Server: p.server, RPC: p.client, Clock: m.clock, Logger: log,
			Fatal:    func(error) { m.crash() },
			Replicas: c.conf.Replicas, SnapshotThresholdBytes: c.conf.LogBytes, NoProofOfDeath: c.conf.NoProofOfDeath, RepairAfter: c.conf.RepairAfter,
			CacheBytes:     c.conf.LogBytes, // a small one makes the leader prefetch
			Trash:          c.conf.trash(),
			BucketStepsMax: 3, // the workloads have few keys
		})
		if err != nil {
			return errors.Join(fmt.Errorf("master: %w", err), ln.Close())
		}
	}
	leader := masterconn.NewLeader(p.client, c.masterAddrs(), m.clock, log)
	keepCredentials := p.newKeeper(leader)
	w := masterconn.LivenessConfig{RPC: p.client, Leader: leader, Addr: m.addr, Clock: m.clock, Logger: log}
	if !c.conf.NoProofOfDeath {
		p.watchdog = newWatchdog(m, id.Incarnation)
		w.Watchdog = p.watchdog
	}
	if p.master != nil {
		w.Member = p.master.Member
	}
	p.witnesses = masterconn.KeepLiveness(w)
	<-p.witnesses.Tried()
	if m.roles.chunkserver {
		conf := chunkserver.Config{
			Name: m.name, Addr: m.addr, Rack: m.rack, DataDir: m.disks[0].path + "/chunkserver", Cluster: c.id, Secret: c.secret, Ring: p.ring,
			BootID: m.bootID(), Server: p.server, RPC: p.client,
			Leader: observedLeader{leader, c}, FS: p.fs, Clock: m.clock, Logger: log, Limits: c.conf.Tables,
			Descriptors: chunkstore.NewDescriptorPool(len(m.disks[1:]) * cmp.Or(c.conf.Handles, chunkstore.HandlesDefault)),
			Reserve:     c.conf.DiskBytes / reserveShare, Rotational: func(string) bool { return c.conf.HardDisk != nil },
		}
		if !c.conf.NoProofOfDeath {
			conf.Process = id.Incarnation
		}
		for i, d := range m.disks[1:] {
			if i == 0 || !d.unlisted { // a configuration needs one disk
				conf.Disks = append(conf.Disks, chunkserver.DiskConfig{Path: d.path})
			}
		}
		if err := m.prepareCatalogs(&conf); err != nil {
			return errors.Join(err, ln.Close())
		}
		if p.chunkserver, err = chunkserver.Start(context.Background(), conf); err != nil {
			return errors.Join(fmt.Errorf("chunkserver: %w", err), ln.Close())
		}
	} else {
		chunkserver.ServeWithoutRole(p.server)
	}
	if m.roles.gateway {
		p.startGateway(local, id.Incarnation)
	}
	if !m.roles.master && !m.roles.chunkserver {
		go p.pollLeader(leader)
	}
	go keepCredentials()
	go func() {
		defer close(p.served)
		_ = p.server.Serve(ln) // ends with the process
	}()
	return nil
}

// pollLeader stands for the watch of the encryption settings that every real node runs. It shows each new leader
// the release of a node that is neither a master nor a chunkserver. Followers must refuse the request.
func (p *process) pollLeader(leader *masterconn.Leader) {
	const interval = 5 * time.Second
	for {
		select {
		case <-p.served:
			return
		case <-time.After(interval):
		}
		ctx, cancel := context.WithTimeout(context.Background(), interval)
		_ = leader.Call(ctx, &wire.GetCapability{}, &wire.ActiveCapability{}) // there may be no leader
		cancel()
	}
}

func (m *Machine) bootID() string { return fmt.Sprintf("boot-%s-%d", m.name, m.boots) }

// kill ends the process at once, wherever it is: nothing of it runs again.
func (m *Machine) kill() {
	if m.proc == nil {
		return
	}
	m.c.trace.add("kill %s", m.name)
	hold(m.proc.node, true)
	m.c.net.Kill(m.name)
	m.proc.watchdog.report()
	for _, d := range m.disks {
		d.ReleaseLocks()
		if !m.proc.stopped {
			d.noteCrash()
		}
	}
	m.proc, m.paused, m.stranded = nil, false, nil
}

// crash ends the process from within, and does not return.
func (m *Machine) crash() {
	p := m.proc
	m.crashes++
	exNodeFailure.count()
	old := setNode(0)
	go func() {
		m.c.trace.add("crash %s", m.name)
		if m.proc == p {
			m.kill()
		}
	}()
	setNode(old)
	select {}
}

// power switches the machine off, or on and starts its process.
func (m *Machine) power(on bool) {
	if m.on == on {
		return
	}
	m.c.trace.add("power %s %v", m.name, on)
	m.on = on
	if !on {
		if m.proc != nil {
			hold(m.proc.node, true)
			m.proc, m.paused, m.stranded = nil, false, nil
		}
		m.c.net.Power(m.name, false)
		for _, d := range m.disks {
			d.PowerLoss(m.c.conf.has(withDiskPower))
		}
		return
	}
	if !m.c.conf.has(withDiskPower) {
		m.boots++
	}
	m.c.net.Power(m.name, true)
	m.start()
}

// pause stops the process as SIGSTOP does, or lets it go on.
func (m *Machine) pause(on bool) {
	if m.proc == nil || m.paused == on {
		return
	}
	m.c.trace.add("pause %s %v", m.name, on)
	m.paused = on
	if !on {
		m.c.takeovers.wakes(m)
	}
	hold(m.proc.node, on)
}

// stopTimeout is how long stopping in order may take.
const stopTimeout = 20 * time.Second

// leakTimeout is how long goroutines may outlive the process's end: a dial
// that was under way takes its time.
const leakTimeout = 5 * time.Second

// stop ends the process in order and tells how many goroutines it left.
func (m *Machine) stop() error {
	p := m.proc
	if p == nil {
		return nil
	}
	<-p.ready
	m.proc = nil
	if p.err != nil {
		return nil
	}
	done := make(chan error, 1)
	old := setNode(p.node)
	go func() { done <- p.stop() }()
	setNode(old)
	if err := <-done; err != nil {
		return fmt.Errorf("stop %s: %w", m.name, err)
	}
	p.watchdog.report()
	return eventually(leakTimeout, func() error {
		if n := goroutines(p.node); n > 0 {
			return fmt.Errorf("stop %s: %d goroutines are left", m.name, n)
		}
		return nil
	})
}

func (p *process) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if p.stopKeeper != nil {
		p.stopKeeper()
	}
	var errs []error
	if p.master != nil {
		mctx, mcancel := context.WithTimeout(ctx, 2*time.Second)
		errs = append(errs, p.master.Stop(mctx))
		mcancel()
	}
	if p.chunkserver != nil {
		errs = append(errs, p.chunkserver.Stop(ctx))
	}
	p.server.Close()
	if p.witnesses != nil {
		p.witnesses.Close() // as the end of the process would
	}
	p.client.Close()
	<-p.served
	return errors.Join(errs...)
}

// logger returns what a process logs to.
func (c *Cluster) logger(name string) *slog.Logger {
	if c.conf.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	h := slog.NewTextHandler(c.conf.Log, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.String("t", c.trace.Now().String())
		}
		return a
	}})
	return slog.New(h).With("of", name)
}
