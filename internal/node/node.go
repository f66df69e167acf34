package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/profile"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/node/faults"
	"github.com/ashlarfs/ashlar/internal/node/hostcheck"
	"github.com/ashlarfs/ashlar/internal/node/watchdog"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// stopTimeout limits a clean stop: transferring leadership, finishing requests and syncing disks.
	stopTimeout = 10 * time.Second
	// handOverTimeout limits the transfer of leadership. When all nodes stop at once, no master takes it.
	handOverTimeout = 2 * time.Second
	// callTimeout limits one request to the leader, including an election.
	callTimeout = 15 * time.Second
	// closeTimeout limits the closing of a session.
	closeTimeout = time.Second
)

// Config configures a node. All fields are required.
type Config struct {
	Serve   *config.Serve // the configuration file
	Version string        // of the binary, for the log, the metrics and the console
	Logger  *slog.Logger
	// Commands returns the commands that the console offers. They reach the cluster through the node.
	Commands func(*Node) console.Commands
}

// Run starts the configured roles and serves until ctx ends or a role fails. Then it stops them cleanly.
// If the metadata disk fails, Run does not return: the process exits with status 1.
func Run(ctx context.Context, c Config) error {
	abortOnCrash()
	n := &Node{conf: c.Serve, version: c.Version, fs: vfs.OS, clock: clock.Real, log: c.Logger.With("node", c.Serve.Name)}
	n.commands = c.Commands(n)
	if file := os.Getenv(faults.Env); file != "" {
		set, err := faults.Open(ctx, file, n.log)
		if err != nil {
			return cmderr.Usagef("%v", err)
		}
		n.fs, n.clock = set.FS(vfs.OS), set.Clock()
	}
	return n.run(ctx)
}

// Node is a running node. Its roles share one RPC server and one RPC client.
type Node struct {
	conf     *config.Serve
	version  string
	commands console.Commands
	fs       vfs.FS      // vfs.OS, unless faults are injected
	clock    clock.Clock // clock.Real, unless faults are injected
	log      *slog.Logger
	files    descriptors
	disks    []config.Disk // at the start, with those that commands have added and removed
	meter    meter.Node
	keyRing  *trust.KeyRing
	renewer  *enrol.Renewer
	server   *rpc.Server
	client   *rpc.Client
	local    *rpc.Local // connects the clients in this process to its server
	leader   *masterconn.Leader
	conn     *admin.Conn // for reading the cluster's state
	process  ashlar.Incarnation

	// storedMasters is from the node's last run. newMasters holds the leader's newest list.
	storedMasters []config.Master
	newMasters    chan []config.Master

	master      *master.Role // on standby if the node is not a master
	chunkserver *chunkserver.Server
	gateway     gateway
	alerts      *alert.Service
	supervisor  *supervisor
	encryption  *encryption.Guard
	fatal       chan error // receives the error of a role that failed
}

func (n *Node) run(ctx context.Context) error {
	if n.awaitEncryption(ctx) != nil {
		return nil // the node was stopped while it waited
	}
	ln, err := n.listen()
	if err != nil {
		return err
	}
	go tuneGC(ctx)
	if err := n.serveProfiles(ctx); err != nil {
		return errors.Join(err, ln.Close())
	}
	if err := n.loadCredentials(); err != nil {
		return errors.Join(err, ln.Close())
	}
	n.initRPC()
	if err := n.start(ctx); err != nil {
		return errors.Join(err, n.stop(), ln.Close())
	}
	n.log.Info("node is serving", "listen", n.conf.Listen, "advertise", n.conf.Advertise, "master", n.master.Active(),
		"chunkserver", n.conf.Chunkserver, "gateway", n.conf.Gateway != nil, "disks", len(n.disks), "cluster", n.conf.Cluster, "version", n.version)
	go (&skewWatch{leader: n.leader, clock: n.clock, log: n.log, ahead: &n.meter.Skew}).run(ctx)
	n.recordActivity(ctx)
	n.renewCertificate(ctx)
	n.watchDrives(ctx)
	go n.encryption.Follow(ctx, n.conn)
	stopSchedules := n.startSchedules(ctx)
	stopBackupJobs := n.startBackupJobs(ctx)
	stopAlerts := n.startAlerts(ctx)
	stopConsole := n.startConsole(ctx)
	served := make(chan error, 1)
	go func() { served <- n.server.Serve(ln) }()
	select {
	case <-ctx.Done():
		n.log.Info("node is stopping")
	case err = <-served:
	case err = <-n.fatal:
	}
	stopConsole()
	stopAlerts()
	stopBackupJobs()
	stopSchedules()
	err = errors.Join(err, n.stop())
	n.log.Info("node has stopped", "err", err)
	return err
}

func (n *Node) listen() (net.Listener, error) {
	ln, err := net.Listen("tcp", n.conf.Listen)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, cmderr.Hintf(ashlar.E("listen", ashlar.Busy, n.conf.Listen, errors.New("the port is already in use")),
			"check whether this node is already running (`ss -ltnp` shows the listening process), or set listen to another port")
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		// The address may still appear during boot. The kind Invalid would keep systemd from restarting the node.
		return nil, cmderr.Hintf(fmt.Errorf("cannot listen on %s: this machine does not have that IP address", n.conf.Listen),
			"set listen to an address that `ip addr` shows, or set listen to 0.0.0.0 and advertise to the address that other nodes use")
	}
	if err == nil {
		n.warnOfLoopback(ln)
	}
	return ln, err
}

// warnOfLoopback logs a warning if a host name has made the node listen on a loopback address.
func (n *Node) warnOfLoopback(ln net.Listener) {
	host, _, _ := net.SplitHostPort(n.conf.Listen) // package config has validated it
	if hostcheck.LoopbackByMistake(host, ln.Addr().(*net.TCPAddr).AddrPort().Addr()) {
		n.log.Warn("the node's host name resolves to a loopback address, so other machines cannot connect; correct /etc/hosts and restart the node",
			"listen", n.conf.Listen, "addr", ln.Addr())
	}
}

// initRPC creates the RPC server and client, and registers the handlers that do not need a running role.
func (n *Node) initRPC() {
	n.fatal = make(chan error, 3)
	current := n.currentConfig()
	n.disks, n.files = current.Disks, descriptorsOf(current, n.log)
	n.process = randomIncarnation()
	n.log.Info("node is starting", "process", n.process)
	id := rpc.Identity{
		Cluster: n.conf.Cluster, Role: wire.RoleNode, Name: n.conf.Name,
		Incarnation: n.process, Secret: n.conf.Secret, KeyRing: n.keyRing,
	}
	n.local = rpc.NewLocal()
	n.server = rpc.NewServer(id, rpc.ServerOptions{
		Local: n.local, Addrs: []string{n.conf.Advertise}, Logger: n.log, Meter: &n.meter, ConnectionsMax: n.files.connections, HalfOpenMax: n.files.halfOpen,
	})
	n.client = rpc.NewClient(id, rpc.ClientOptions{Local: n.local, Logger: n.log})
	n.storedMasters = n.loadMasters()
	n.newMasters = make(chan []config.Master, 1)
	n.leader = masterconn.NewLeader(n.client, config.AppendAddrs(nil, slices.Concat(n.conf.Masters, n.storedMasters)), n.clock, n.log)
	n.leader.NotifyMasters(n.mastersChanged)
	n.conn = n.newConn("")
	n.renewer = enrol.NewRenewer(enrol.RenewerConfig{
		File: config.TrustFile(n.conf.Data), SecretFile: n.conf.SecretFile, KeepSecret: n.conf.KeepSecret,
		KeyRing: n.keyRing, Leader: n.leader, Hosts: n.hosts, Logger: n.log,
	})
	enrol.Invite(n.server, n.conf, n.renewer, n.conn, n.reportEvent)
	enrol.ServePredecessors(n.server, n.conf, n.keyRing, n.leader, n.conn)
	n.server.Handle((&wire.GetEncryption{}).Kind(), n.getEncryption)
	n.server.Handle((&wire.GetJoinRules{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return n.encryption.JoinRules(), nil })
	n.initAlerts()
	n.supervisor = supervisorOf(n.log)
	if n.conf.Gateway != nil {
		n.gateway.handle(n.server)
	}
}

// ClientConfig returns the configuration of a session of this process. The session is named prefix and the
// name of the node.
func (n *Node) ClientConfig(prefix string) client.Config {
	conf := client.Config{Cluster: n.conf.Cluster, Secret: n.conf.Secret, Name: prefix + n.conf.Name, Logger: n.log, Process: n.process}
	conf.Masters = n.leader.Masters()
	return plumbing.InNode(conf, n.local, n.keyRing)
}

// newConn returns an administrative connection that reads over the node's RPC client. Each change
// opens a short session, which is named as by ClientConfig.
func (n *Node) newConn(prefix string) *admin.Conn {
	return plumbing.NodeConn(n.ClientConfig(prefix), n.client, n.leader)
}

func (n *Node) start(ctx context.Context) error {
	if err := n.startMaster(); err != nil {
		return explainStart(err, n.conf.Data)
	}
	go n.followMasters(ctx)
	n.openWitnesses(ctx)
	if n.conf.Chunkserver {
		if err := n.startChunkserver(ctx); err != nil {
			return explainStart(err, n.conf.Data)
		}
	} else {
		chunkserver.ServeWithoutRole(n.server)
		go supervised{n.leader, n.supervisor}.pollLeader(ctx, n.conf.Timing.Renew)
		go n.deregisterChunkserver(ctx)
	}
	if n.conf.Gateway != nil {
		n.gateway.start(n)
	}
	return nil
}

// openWitnesses starts the watchdog and announces this process to the masters, until the process exits.
// The node must do so before it takes its first lease.
func (n *Node) openWitnesses(ctx context.Context) {
	c := masterconn.LivenessConfig{RPC: n.client, Leader: n.leader, Addr: n.conf.Advertise, Member: n.master.Member, Logger: n.log}
	if n.conf.Timing.NoProofOfDeath {
		n.process = 0
	} else {
		c.Watchdog = watchdog.Start(n.process, n.log)
	}
	select {
	case <-masterconn.KeepLiveness(c).Tried():
	case <-ctx.Done():
	}
}

// explainStart adds a hint to the common errors that keep a role from starting.
func explainStart(err error, data string) error {
	switch ashlar.KindOf(err) {
	case ashlar.Busy:
		return cmderr.Hintf(err, "another process is using the directory; check whether this node is already running or two nodes share a directory")
	case ashlar.WrongCluster:
		return cmderr.Hintf(err, "the directory belongs to another cluster; use an empty directory, or use the configuration of that cluster")
	case ashlar.Exist, ashlar.Fenced:
		return cmderr.Hintf(err, "another node uses this name or directory; each node needs its own name, data directory and disks")
	case ashlar.Version:
		return cmderr.Hintf(err, "the data was written by a newer release of Ashlar; run that release or a later one")
	}
	if errors.Is(err, os.ErrPermission) {
		return cmderr.Hintf(err, "run the node as the owner of %s, or use chown to make this user the owner", data)
	}
	return err
}

// stop stops the roles. The gateway is first, because it needs the cluster to close its session. The
// master transfers leadership next, so that the others continue without an election. The chunkserver is
// last.
func (n *Node) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	errs := []error{n.gateway.stop(ctx)}
	if n.master != nil {
		mctx, cancel := context.WithTimeout(ctx, handOverTimeout)
		errs = append(errs, n.master.Stop(mctx))
		cancel()
	}
	if n.chunkserver != nil {
		errs = append(errs, n.chunkserver.Stop(ctx))
	}
	n.server.Close()
	n.client.Close()
	if ctx.Err() != nil {
		errs = append(errs, ashlar.E("stop", ashlar.Timeout, n.conf.Name, fmt.Errorf("the node did not stop within %v", stopTimeout)))
	}
	return errors.Join(errs...)
}

// serveProfiles starts the pprof endpoint if one is configured.
func (n *Node) serveProfiles(ctx context.Context) error {
	if n.conf.Pprof == "" {
		return nil
	}
	ln, err := net.Listen("tcp", n.conf.Pprof)
	if err != nil {
		return cmderr.Hintf(err, "set pprof to another address, or remove the setting")
	}
	go profile.Serve(ctx, ln, n.log)
	return nil
}

// closeClient closes a session. If that fails, the masters expire the session.
func closeClient(c *client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.Close(ctx)
}

// randomIncarnation returns a random number that is not zero.
func randomIncarnation() ashlar.Incarnation { return ashlar.Incarnation(rand.Uint64() | 1) }
