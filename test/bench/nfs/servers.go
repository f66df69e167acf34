package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The servers: the columns of the tables.
const (
	native = "ashlar"
	// previous is the gateway of the version that -before selects, in a cluster of its own.
	previous = "previous"
	// ganeshaSync promises what a gateway does: a change is durable when it is answered, and seen by
	// every other server.
	ganeshaSync = "ganesha-sync"
	// ganesha has its own defaults and the mount's: changes of names are durable 50 ms later, and
	// attributes are cached for a minute.
	ganesha = "ganesha"
	knfsd   = "knfsd"
)

const (
	nfsPort  = 2049
	startMax = 2 * time.Minute
)

// server is one that serves the volume.
type server struct {
	name   string
	port   int
	export string // what clients mount
	mount  string // where it has the volume, "" for a gateway
	pids   []int  // of all that works for it, nil if that is the kernel
	client *nfstest.Client
}

// dial mounts the volume as a client of some name.
func (s *server) dial(ctx context.Context, name string, callbacks bool) (*nfstest.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	return nfstest.Mount(ctx, nfstest.Config{Name: name, Path: s.export, Callbacks: callbacks, Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", s.port))
	}})
}

// cpu is the processor time that it has used, in seconds.
func (s *server) cpu() (sum float64) {
	for _, pid := range s.pids {
		sum += harness.CPU(pid)
	}
	return sum
}

// settle waits, for some time, until what was left to do in the background is done.
func (s *server) settle(ctx context.Context) {
	was := -1.0
	_ = harness.Poll(ctx, 2*time.Second, func() error { // A server that stays busy is measured anyway.
		before := was
		if was = s.cpu(); was != before {
			return errors.New("the server is busy")
		}
		return nil
	})
}

// startCluster starts three nodes, of which the first is a gateway, too. It is to be stopped also after an error.
func startCluster(ctx context.Context, bin, dir string, port int) (*harness.Cluster, *server, error) {
	c, err := harness.Start(ctx, bin, filepath.Join(dir, "cluster"), "--gateways", "1", "--replicas", "2")
	if err != nil {
		return nil, nil, err
	}
	if err := setPort(ctx, c, port); err != nil {
		return c, nil, err
	}
	s := &server{name: native, port: port, export: "/main"}
	for _, node := range []string{"n1", "n2", "n3"} {
		pid, err := c.PID(node)
		if err != nil {
			return c, nil, err
		}
		s.pids = append(s.pids, pid)
	}
	_, err = c.Run(ctx, "export", "add", "main:/", "--to", "127.0.0.1", "--squash", "none", "--any-port")
	return c, s, err
}

// setPort restarts the gateway with an NFS port. Every cluster goes through this, so that in none
// of them the gateway is also the leader.
func setPort(ctx context.Context, c *harness.Cluster, port int) error {
	file := filepath.Join(c.Dir, "n1", "ashlar.toml")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	text = regexp.MustCompile(`(?m)^\[gateway\].*\n`).ReplaceAll(text, fmt.Appendf(nil, "${0}nfs = \":%d\"\n", port))
	if err := errors.Join(os.WriteFile(file, text, 0o644), c.RunDev(ctx, "kill", "n1"), c.RunDev(ctx, "start", "n1")); err != nil {
		return err
	}
	_, err = c.Run(ctx, "status", "--wait")
	return err
}

// startServers returns all, the gateway first, each with a client. stop must be called, also after an error.
func startServers(ctx context.Context, o *options) (all []*server, stop func(), err error) {
	c, gateway, err := startCluster(ctx, o.bin, o.dir, nfsPort)
	ends := []func(){c.Stop}
	stop = func() {
		for _, end := range slices.Backward(ends) {
			end()
		}
	}
	if err != nil {
		return nil, stop, err
	}
	all = []*server{gateway}
	if o.before != figures.NoPrevious {
		c, s, err := startCluster(ctx, o.before, filepath.Join(o.dir, previous), nfsPort+len(all))
		if ends = append(ends, c.Stop); err != nil {
			return nil, stop, fmt.Errorf("%s: %w", previous, err)
		}
		s.name = previous
		all = append(all, s)
	}
	for name := range strings.FieldsFuncSeq(o.peers, func(r rune) bool { return r == ',' }) {
		s := &server{name: name, port: nfsPort + len(all), mount: filepath.Join(o.dir, name)}
		start, flags := s.startGanesha, []string(nil)
		switch name {
		case ganesha:
		case ganeshaSync:
			flags = []string{"-o", "dirsync"}
		case knfsd:
			if err := syscall.Mount("nfsd", "/proc/fs/nfsd", "nfsd", 0, ""); err != nil {
				fmt.Println("knfsd is left out: the kernel has not loaded nfsd; `make test-long STAGE=knfsd-speed` measures it in an emulated machine")
				continue
			}
			start, flags = s.startKnfsd, []string{"-o", "dirsync"} // it does not sync directories of FUSE
		default:
			return nil, stop, fmt.Errorf("no peer %q; there are %s, %s and %s", name, ganesha, ganeshaSync, knfsd)
		}
		m, err := c.Mount(ctx, "main", s.mount, flags...)
		if err != nil {
			return nil, stop, err
		}
		ends = append(ends, m.Unmount)
		s.pids = append(slices.Clone(gateway.pids), m.PID)
		end, err := start(ctx)
		if err != nil {
			return nil, stop, fmt.Errorf("%s: %w", name, err)
		}
		all, ends = append(all, s), append(ends, end)
	}
	for _, s := range all {
		if s.client, err = s.dial(ctx, "bench", s.mount == ""); err != nil { // only gateways grant delegations
			return nil, stop, fmt.Errorf("%s: %w", s.name, err)
		}
		ends = append(ends, s.client.Abandon)
	}
	return all, stop, nil
}

const ganeshaConf = `NFS_CORE_PARAM { Protocols = 4; NFS_Port = %d; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false; }
NFSv4 { Graceless = true; Only_Numeric_Owners = true; RecoveryRoot = "%[2]s.state"; }
EXPORT { Export_Id = 1; Path = "%[2]s"; Pseudo = /main; Access_Type = RW; Squash = No_Root_Squash; SecType = sys; %s FSAL { Name = VFS; } }
`

func (s *server) startGanesha(context.Context) (end func(), err error) {
	coherent := ""
	if s.name == ganeshaSync {
		coherent = "Attr_Expiration_Time = 0;"
	}
	if err := os.WriteFile(s.mount+".conf", fmt.Appendf(nil, ganeshaConf, s.port, s.mount, coherent), 0o644); err != nil {
		return nil, err
	}
	cmd := exec.Command("ganesha.nfsd", "-F", "-f", s.mount+".conf", "-L", s.mount+".nfsd.log", "-p", s.mount+".pid")
	d, err := harness.StartProcess(cmd, s.mount+".out")
	if err != nil {
		return nil, fmt.Errorf("%w (scripts/deps.sh peers installs it)", err)
	}
	s.export, s.pids = "/main", append(s.pids, d.PID)
	return func() { d.Stop(syscall.SIGKILL) }, nil
}

// startKnfsd starts the kernel's server of this network namespace, with a table of exports of its own.
func (s *server) startKnfsd(ctx context.Context) (end func(), err error) {
	const state = "/var/lib/nfs"
	if err := syscall.Mount("state", state, "tmpfs", 0, ""); err != nil {
		return nil, fmt.Errorf("%s: %w (it comes with nfs-kernel-server)", state, err)
	}
	s.export, s.pids = "/", nil
	err = errors.Join(
		os.WriteFile(state+"/etab", nil, 0o644), os.Mkdir(state+"/v4recovery", 0o755),
		harness.Exec(ctx, "exportfs", "-i", "-o", "rw,sync,fsid=0,insecure,no_root_squash,no_subtree_check", "127.0.0.1:"+s.mount),
		harness.Exec(ctx, "rpc.mountd", "-N", "2", "-N", "3"),
		harness.Exec(ctx, "rpc.nfsd", "-N", "3", "-U", "--grace-time", "10", "-p", fmt.Sprint(s.port), "16"))
	return func() { _ = harness.Exec(context.WithoutCancel(ctx), "rpc.nfsd", "0") }, err
}
