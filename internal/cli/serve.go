package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/node/faults"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stopTimeout is how long a clean stop may take: leadership handed over, what
// was admitted finished, disks synced.
const stopTimeout = 10 * time.Second

// handOverTimeout is how much of it handing over leadership may take: when all
// nodes stop at once there is nobody to take it.
const handOverTimeout = 2 * time.Second

type serveOptions struct {
	config   string
	logLevel string
}

func newServeCmd(g *global) *cobra.Command {
	var o serveOptions
	c := &cobra.Command{
		Use:   "serve",
		Short: "run a node: a master, a chunkserver, a gateway, or several of them",
		Long: `Runs the roles that the configuration names until it gets SIGTERM or SIGINT,
then stops cleanly: leadership is handed over and disks are synced. Logs go to
standard error.

The configuration is a TOML file; environment variables ASHLAR_... and then
flags override it. A wrong or unknown setting is refused by line.

  cluster     = "UUID"              every node and file of a cluster names it
  secret_file = "/etc/ashlar/secret"  mode 0600, the same on every node
  name        = "n1"
  listen      = "0.0.0.0:9500"
  advertise   = "10.0.0.1:9500"     default: this node's address in masters
  data        = "/var/lib/ashlar"   identity, certificate and metadata
  rack        = ""                  for pools with failure domain rack
  roles       = ["master", "chunkserver", "gateway"]
  masters     = ["n1=10.0.0.1:9500", "n2=10.0.0.2:9500", "n3=10.0.0.3:9500"]
  pprof       = ""                  host:port of a profiling endpoint

  [[disk]]                          one for each disk
  path    = "/srv/ashlar"
  labels  = ["ssd"]
  reserve = "1GiB"                  kept free; default max(1 GiB, 2 %)

  [gateway]                         targets and exports: "ashlar target", "ashlar export"
  portals  = [":3260"]              where it listens
  announce = []                     what initiators are told of, if not that
  connections = 1  recovery = 0     most of an iSCSI session, highest level
  nfs      = ":2049"                where NFS is served while something is exported
  nfs3     = true                   NFS 3, too: also over UDP, and with portmap at port 111

  [smb]                             without it: as "ashlar smb enable" says
  enabled = true                    whether this gateway runs Samba

  [console]                         in a browser, and metrics: "ashlar console"
  listen    = ":9425"               or "off"; default: beside listen and portals
  read_only = false                 nothing is changed through this node
  certificate = ""  key = ""        PEM files; default: the node's certificate

  [timing]                          the same on every node
  lease = "3s"  renew = "500ms"  dead = "3.5s"  election = "800ms"
  witness = true                    take a process for dead as soon as that is
                                    proven; false where proxies or address
                                    translation stand between nodes

  [pool]                            of a new cluster
  replicas      = 2
  repair_after = "10m"             absence after which copies are made elsewhere

` + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar serve --config /etc/ashlar/ashlar.toml
  ASHLAR_RACK=r2 ashlar serve --pprof 127.0.0.1:6060`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runServe(c.Context(), g, o, overrides(c)) },
	}
	c.Flags().StringVar(&o.config, "config", config.DefaultServeFile, "configuration file")
	c.Flags().StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	for _, s := range config.Settable {
		if s.Key != "cluster" { // --cluster names a cluster for clients
			c.Flags().String(flagName(s.Key), "", s.Help)
		}
	}
	return c
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// overrides collects what the environment and then the flags say.
func overrides(c *cobra.Command) []config.Override {
	out := config.FromEnv(os.LookupEnv)
	for _, s := range config.Settable {
		name := flagName(s.Key)
		if f := c.Flags().Lookup(name); f != nil && f.Changed && s.Key != "cluster" {
			out = append(out, config.Override{Key: s.Key, Value: f.Value.String(), Where: "flag --" + name})
		}
	}
	return out
}

func runServe(ctx context.Context, g *global, o serveOptions, over []config.Override) error {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return usagef("--log-level %q: want debug, info, warn or error", o.logLevel)
	}
	c, err := config.LoadServe(o.config, over...)
	if err != nil {
		return err
	}
	n := &node{conf: c, fs: vfs.OS, clock: clock.Real,
		log: slog.New(slog.NewTextHandler(g.Err, &slog.HandlerOptions{Level: level})).With("node", c.Name)}
	if file := os.Getenv(faults.Env); file != "" {
		set, err := faults.Open(ctx, file, n.log)
		if err != nil {
			return usagef("%v", err)
		}
		n.fs, n.clock = set.FS(vfs.OS), set.Clock()
	}
	return n.run(ctx)
}

// node is one process of the cluster: a server and a client that its roles
// share.
type node struct {
	conf   *config.Serve
	fs     vfs.FS // vfs.OS but where faults are injected, as is clock
	clock  clock.Clock
	log    *slog.Logger
	files  descriptors
	meter  meter.Node
	ring   *trust.Ring
	keeper *enrol.Keeper
	server *rpc.Server
	client *rpc.Client
	local  *rpc.Local // the servers of this process, for its clients
	leader *masterconn.Leader
	// witnesses are never closed: the masters take their end for that of the
	// process, so the system closes them when nothing of it runs any more.
	witnesses *masterconn.Witnesses
	process   ashlar.Incarnation

	master      *master.Role
	chunkserver *chunkserver.Server
	gateway     role
	alerts      *alert.Service
	supervisor  *supervisor
	fatal       chan error // a role ended by itself
}

func (n *node) run(ctx context.Context) error {
	ln, err := n.listen()
	if err != nil {
		return err
	}
	go boundGarbage(ctx)
	if err := n.profile(ctx); err != nil {
		return errors.Join(err, ln.Close())
	}
	if err := n.openRing(); err != nil {
		return errors.Join(err, ln.Close())
	}
	n.wire()
	if err := n.start(ctx); err != nil {
		return errors.Join(err, n.stop(), ln.Close())
	}
	n.log.Info("serving", "listen", n.conf.Listen, "advertise", n.conf.Advertise, "master", n.conf.Master,
		"chunkserver", n.conf.Chunkserver, "gateway", n.conf.Gateway != nil, "disks", len(n.conf.Disks), "cluster", n.conf.Cluster, "version", thisVersion().Version)
	n.record(ctx)
	n.keepRing(ctx)
	stopSchedules := n.startSchedules(ctx)
	stopAlerts := n.startAlerts(ctx)
	stopConsole := n.startConsole(ctx)
	served := make(chan error, 1)
	go func() { served <- n.server.Serve(ln) }()
	select {
	case <-ctx.Done():
		n.log.Info("stopping")
	case err = <-served:
	case err = <-n.fatal:
	}
	stopConsole()
	stopAlerts()
	stopSchedules()
	err = errors.Join(err, n.stop())
	n.log.Info("stopped", "err", err)
	return err
}

func (n *node) listen() (net.Listener, error) {
	ln, err := net.Listen("tcp", n.conf.Listen)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, hintf(ashlar.E("listen", ashlar.Busy, n.conf.Listen, errors.New("the port is in use")),
			"is this node running already? `ss -ltnp` shows who listens; or set another listen")
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return nil, hintf(ashlar.E("listen", ashlar.Invalid, n.conf.Listen, errors.New("no such address on this machine")),
			"`ip addr` shows its addresses; set listen to one, or to 0.0.0.0 with advertise")
	}
	return ln, err
}

// wire makes the server and client that the roles share.
func (n *node) wire() {
	n.fatal = make(chan error, 3)
	n.files = descriptorsOf(n.conf, n.log)
	n.process = newIncarnation()
	n.log.Info("starting", "process", n.process)
	id := rpc.Identity{
		Cluster: n.conf.Cluster, Role: wire.RoleNode, Name: n.conf.Name,
		Incarnation: n.process, Secret: n.conf.Secret, Ring: n.ring,
	}
	n.local = rpc.NewLocal()
	n.server = rpc.NewServer(id, rpc.ServerOptions{
		Local: n.local, Addrs: []string{n.conf.Advertise}, Logger: n.log, Meter: &n.meter, ConnectionsMax: n.files.connections, HalfOpenMax: n.files.halfOpen,
	})
	n.client = rpc.NewClient(id, rpc.ClientOptions{Local: n.local, Logger: n.log})
	var addrs []string
	for _, m := range n.conf.Masters {
		addrs = append(addrs, m.Addr)
	}
	n.leader = masterconn.NewLeader(n.client, addrs, n.clock, n.log)
	enrol.Invite(n.server, n.conf, n.ring, n.leader, n.reportEvent)
	n.wireAlerts()
	n.supervisor = supervisorOf(n.log)
	if n.conf.Gateway != nil {
		n.gateway.handle(n.server)
	}
}

// clientConfig is for a session of this process; prefix begins its name.
func (n *node) clientConfig(prefix string) client.Config {
	conf := client.Config{Cluster: n.conf.Cluster, Secret: n.conf.Secret, Ring: n.ring, Name: prefix + n.conf.Name, Logger: n.log, Local: n.local, Process: n.process}
	for _, m := range n.conf.Masters {
		conf.Masters = append(conf.Masters, m.Addr)
	}
	return conf
}

func (n *node) start(ctx context.Context) error {
	if n.conf.Master {
		if err := n.startMaster(); err != nil {
			return explainStart(err, n.conf.Data)
		}
	}
	n.witness(ctx)
	if n.conf.Chunkserver {
		if err := n.startChunkserver(ctx); err != nil {
			return explainStart(err, n.conf.Data)
		}
	} else {
		go supervised{n.leader, n.supervisor}.keepAsking(ctx, n.conf.Timing.Renew)
	}
	if n.conf.Gateway != nil {
		n.gateway.start(n)
	}
	return nil
}

// witness opens the connections by which the masters know that this process
// lives, before it takes its first lease.
func (n *node) witness(ctx context.Context) {
	if n.conf.Timing.NoWitness {
		n.process = 0
		return
	}
	c := masterconn.WitnessConfig{RPC: n.client, Leader: n.leader, Addr: n.conf.Advertise, Logger: n.log}
	if n.master != nil {
		c.Member = n.master.Member
	}
	n.witnesses = masterconn.KeepWitnesses(c)
	select {
	case <-n.witnesses.Tried():
	case <-ctx.Done():
	}
}

// electionTicks is how many consensus ticks an election time-out is.
const electionTicks = 16

func (n *node) startMaster() (err error) {
	c := n.conf
	conf := master.Config{
		Name: c.Name, Addr: c.Advertise, Cluster: c.Cluster, Secret: c.Secret, Ring: n.ring,
		Dir: filepath.Join(c.Data, "master"), Tables: n.files.tables, FS: n.fs, Server: n.server, RPC: n.client, Clock: n.clock, Logger: n.log,
		Lease: c.Timing.Lease, Dead: c.Timing.Dead, Renew: c.Timing.Renew, Meter: &n.meter,
		Replicas: c.Pool.Replicas, RepairAfter: c.Pool.RepairAfter, NoWitness: c.Timing.NoWitness, Chunkserver: c.Chunkserver,
		ConsensusTick: c.Timing.Election / electionTicks, ElectionTicks: electionTicks,
		Fatal: func(err error) {
			n.log.Error("the metadata disk failed: this process ends, others go on; mend the disk, or empty "+
				filepath.Join(c.Data, "master")+" so that this master rebuilds itself from the others", "err", err)
			os.Exit(exitFailed)
		},
		OnRemoved: func() {
			n.fatal <- hintf(ashlar.E("serve", ashlar.Fenced, c.Name, errors.New("this master was taken out of the cluster")),
				"take master out of its roles; to have it back, empty %s and run `ashlar node add %s %s`", filepath.Join(c.Data, "master"), c.Name, c.Advertise)
		},
	}
	for _, m := range c.Masters {
		conf.Masters = append(conf.Masters, master.Peer{Name: m.Name, Addr: m.Addr})
	}
	n.master, err = master.Start(conf)
	return err
}

// bootIDFile changes with every boot of the machine: what was only in its
// memory is then gone.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

func (n *node) startChunkserver(ctx context.Context) (err error) {
	c := n.conf
	conf := chunkserver.Config{
		Name: c.Name, Addr: c.Advertise, Rack: c.Rack, DataDir: filepath.Join(c.Data, "chunkserver"),
		Cluster: c.Cluster, Secret: c.Secret, Ring: n.ring, FS: n.fs, Server: n.server, RPC: n.client,
		Leader:  &skewWatch{Leader: supervised{n.leader, n.supervisor}, clock: n.clock, log: n.log, ahead: &n.meter.Skew},
		Process: n.process, Handles: n.files.chunks, Meter: &n.meter,
		Clock: n.clock, Logger: n.log,
	}
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	conf.BootID = strings.TrimSpace(string(boot))
	for _, d := range c.Disks {
		if err := makeDisk(d.Path); err != nil {
			return err
		}
		conf.Disks = append(conf.Disks, chunkserver.DiskConfig{Path: d.Path, Labels: d.Labels, Reserve: d.Reserve})
	}
	n.chunkserver, err = chunkserver.Start(ctx, conf)
	return err
}

// makeDisk makes the directory of a new disk. That of one that failed can not be looked at
// (XFS that was shut down): the chunkserver leaves it out, and the node goes on.
func makeDisk(dir string) error {
	if _, err := os.Stat(dir); vfs.OfDisk(err) {
		return nil
	}
	return os.MkdirAll(dir, 0o755)
}

// explainStart adds what to do about the usual reasons a role does not start.
func explainStart(err error, data string) error {
	switch ashlar.KindOf(err) {
	case ashlar.Busy:
		return hintf(err, "another process has it open: is this node running already, or do two nodes share a directory?")
	case ashlar.WrongCluster:
		return hintf(err, "it belongs to another cluster: give an empty directory, or the configuration of the cluster it is of")
	case ashlar.Exist, ashlar.Fenced:
		return hintf(err, "another node has this name or directory: every node has its own name, data and disks")
	case ashlar.Version:
		return hintf(err, "it was written by a newer release: run that, or a later one")
	}
	if errors.Is(err, os.ErrPermission) {
		return hintf(err, "run as the owner of %s, or give it to this user with chown", data)
	}
	return err
}

// stop ends the roles in order: the gateway while there is a cluster to tell,
// leadership so that the others go on without a pause, then the disks.
func (n *node) stop() error {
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
		errs = append(errs, ashlar.E("stop", ashlar.Timeout, n.conf.Name, fmt.Errorf("after %v", stopTimeout)))
	}
	return errors.Join(errs...)
}

// profile serves profiles if the configuration asks for it.
func (n *node) profile(ctx context.Context) error {
	if n.conf.Pprof == "" {
		return nil
	}
	ln, err := net.Listen("tcp", n.conf.Pprof)
	if err != nil {
		return hintf(err, "set another pprof address, or none")
	}
	go profiles(ctx, ln, n.log)
	return nil
}
