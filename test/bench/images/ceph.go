package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/bench/network"
	"github.com/ashlarfs/ashlar/test/harness"
)

var cephPrograms = []string{"ceph", "ceph-authtool", "ceph-mon", "ceph-osd", "monmaptool", "rbd"}

// cephConfig takes the cluster's ID, its directory, its subnet and the monitors' addresses.
const cephConfig = `[global]
fsid = %[1]s
keyring = %[2]s/keyring
mon data = %[2]s/n$id/mon
osd data = %[2]s/n$id/osd
crash dir = %[2]s
run dir = /run
log to file = false
mon cluster log to file = false
mon data avail crit = 1
public network = %[3]s/24
mon host = %[4]s
ms bind msgr1 = false

# No write is acknowledged before two hosts have it on stable storage.
crush location = host=n$id root=default
osd pool default size = 2
osd pool default min size = 2
rbd cache = false

# By default, Ceph spends CPU time on debug messages that it keeps in memory.
debug auth = 0
debug bdev = 0
debug bluefs = 0
debug bluestore = 0
debug ms = 0
debug objecter = 0
debug osd = 0
debug rbd = 0
debug rocksdb = 0
`

// cephCluster has a monitor and a BlueStore OSD on each server. It has no manager, which serves no I/O
// and would use CPU time during the turns of all systems.
type cephCluster struct {
	devices
	lan     *network.Network
	dir     string
	daemons []*harness.Process // the monitors, and then the running OSDs
	coded   bool               // the images' data is in an erasure-coded pool
}

// cephUUID identifies the cluster (0) or an OSD. The network is private, so it need not be random.
func cephUUID(number int) string { return fmt.Sprintf("a5a5a5a5-0000-4000-8000-%012d", number) }

// startCeph starts a new cluster, and creates empty images with the given sizes in MiB.
func (s *session) startCeph(ctx context.Context, sizes map[string]int) (c *cephCluster, err error) {
	c = &cephCluster{dir: filepath.Join(s.dir, ceph), coded: s.tier}
	if c.devices, err = s.newDevices(ctx, "osd", cephSpareMiB); err != nil {
		return nil, err
	}
	if c.lan, err = s.newNetwork(ctx, ceph); err != nil {
		return nil, err
	}
	if err := c.configure(ctx, s.subnets); err != nil {
		return nil, err
	}
	version, err := c.output(ctx, "ceph-osd", "--version")
	if err != nil {
		return nil, err
	}
	fmt.Print(version)
	for _, step := range []func(context.Context) error{c.startMonitors, c.startOSDs, c.createPool} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	for image, mib := range sizes {
		if err := c.create(ctx, image, mib); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// configure writes the configuration, the keys and the map of the monitors.
func (c *cephCluster) configure(ctx context.Context, subnet int) error {
	var monitors []string
	monmap := "monmaptool monmap --create --fsid " + cephUUID(0)
	keys := []string{"mon.", "client.admin"}
	for i, h := range c.lan.Servers {
		monitors = append(monitors, fmt.Sprintf("[v2:%s:3300]", h.IP))
		monmap += fmt.Sprintf(" --addv %d %s", i+1, monitors[i])
		keys = append(keys, fmt.Sprint("osd.", i+1))
	}
	text := fmt.Appendf(nil, cephConfig, cephUUID(0), c.dir, network.Address(subnet, 0), strings.Join(monitors, ","))
	if err := os.WriteFile(filepath.Join(c.dir, "ceph.conf"), text, 0o644); err != nil {
		return err
	}
	if err := c.exec(ctx, monmap, "ceph-authtool --create-keyring keyring"); err != nil {
		return err
	}
	for _, name := range keys {
		if _, err := c.output(ctx, "ceph-authtool", "keyring", "--gen-key", "--name", name, "--cap", "mon", "allow *", "--cap", "osd", "allow *"); err != nil {
			return err
		}
	}
	return nil
}

func (c *cephCluster) startMonitors(ctx context.Context) error {
	for i := range c.lan.Servers {
		if err := c.startDaemon(ctx, i, "ceph-mon", "--monmap monmap"); err != nil {
			return err
		}
	}
	return nil
}

func (c *cephCluster) startOSDs(ctx context.Context) error {
	for i, h := range c.lan.Servers {
		if err := errors.Join(os.Mkdir(h.File("osd"), 0o755), os.Symlink(c.devices[i].Path, h.File("osd/block"))); err != nil {
			return err
		}
		if err := c.exec(ctx, fmt.Sprintf("ceph osd new %s %d", cephUUID(i+1), i+1)); err != nil {
			return err
		}
		if err := c.startDaemon(ctx, i, "ceph-osd", "--osd-uuid "+cephUUID(i+1)); err != nil {
			return err
		}
	}
	err := harness.Await(ctx, "all OSDs are up", func() bool {
		var osds struct {
			Up int `json:"num_up_osds"`
		}
		out, err := c.output(ctx, "ceph", "osd", "stat", "--format", "json")
		return c.failure() != nil || err == nil && json.Unmarshal([]byte(out), &osds) == nil && osds.Up == serverCount
	})
	return errors.Join(err, c.failure())
}

func (c *cephCluster) createPool(ctx context.Context) error {
	if err := c.exec(ctx, "ceph osd pool create rbd 32", "rbd pool init rbd"); err != nil || !c.coded {
		return err
	}
	return c.exec(ctx,
		"ceph osd pool set rbd min_size 1", // This pool has only the images' headers, which reads need after the loss of a server.
		"ceph osd erasure-code-profile set coded k=2 m=1 crush-failure-domain=host",
		"ceph osd pool create coded 32 32 erasure coded",
		"ceph osd pool set coded allow_ec_overwrites true",
		"ceph osd pool application enable coded rbd")
}

// startDaemon creates a daemon's store on a server and then runs the daemon, both in the background.
func (c *cephCluster) startDaemon(ctx context.Context, server int, program, mkfsFlags string) error {
	h := c.lan.Servers[server]
	cmd := h.Command(ctx, "sh", "-c", fmt.Sprintf("%[1]s --id %[2]d --mkfs %[3]s && exec %[1]s --id %[2]d --foreground", program, server+1, mkfsFlags))
	cmd.Dir, cmd.Env = c.dir, append(os.Environ(), c.env()...)
	p, err := harness.StartProcess(cmd, h.File(program+".log"))
	if err == nil {
		c.daemons = append(c.daemons, p)
	}
	return err
}

// failure returns the logs of the daemons that have failed.
func (c *cephCluster) failure() (err error) {
	for _, p := range c.daemons {
		err = errors.Join(err, p.Failure())
	}
	return err
}

func (c *cephCluster) env() []string {
	return []string{"CEPH_CONF=" + filepath.Join(c.dir, "ceph.conf"), "CEPH_ARGS="}
}

// output runs a program on the client, in the cluster's directory.
func (c *cephCluster) output(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, harness.HangTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = c.dir, append(os.Environ(), c.env()...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", errors.Join(fmt.Errorf("%v failed: %w: %s", cmd, err, &stderr), c.failure())
	}
	return string(out), nil
}

// exec runs command lines, which it splits at spaces, until one fails.
func (c *cephCluster) exec(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := c.output(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

func (c *cephCluster) create(ctx context.Context, image string, mib int) error {
	line := fmt.Sprintf("rbd create --size %dM %s", mib, image)
	if c.coded {
		line += " --data-pool coded"
	}
	return c.exec(ctx, line)
}

func (c *cephCluster) snapshot(ctx context.Context, image, name string) error {
	return c.exec(ctx, "rbd snap create "+image+"@"+name)
}

// runningOSDs returns the number of running OSDs. Their IDs start at 1.
func (c *cephCluster) runningOSDs() int { return len(c.daemons) - serverCount }

func (c *cephCluster) dropCaches(ctx context.Context) (err error) {
	for i := range c.runningOSDs() {
		err = errors.Join(err, c.exec(ctx, fmt.Sprintf("ceph tell osd.%d cache drop", i+1)))
	}
	return err
}

// usedBytes asks the OSDs, because `ceph df` needs a manager. It omits BlueStore's own metadata.
func (c *cephCluster) usedBytes(ctx context.Context) (sum uint64, _ error) {
	for i := range c.runningOSDs() {
		out, err := c.output(ctx, "ceph", "tell", fmt.Sprint("osd.", i+1), "perf", "dump", "bluestore")
		if err != nil {
			return 0, err
		}
		var counters struct {
			BlueStore struct {
				Allocated uint64 `json:"bluestore_allocated"`
			}
		}
		if err := json.Unmarshal([]byte(out), &counters); err != nil || counters.BlueStore.Allocated == 0 {
			return 0, fmt.Errorf("osd.%d does not report its allocated space: %.200s", i+1, out)
		}
		sum += counters.BlueStore.Allocated
	}
	return sum, nil
}

// loseServer kills the last OSD. That server's monitor keeps running, but it serves no I/O.
func (c *cephCluster) loseServer(ctx context.Context) error {
	if c.runningOSDs() < serverCount {
		return nil
	}
	last := len(c.daemons) - 1
	c.daemons[last].Stop(syscall.SIGKILL)
	c.daemons = c.daemons[:last]
	return c.exec(ctx, fmt.Sprint("ceph osd down ", serverCount))
}

func (c *cephCluster) connect(image string, _ bool) (args, env []string) {
	return []string{"--ioengine=rbd", "--pool=rbd", "--rbdname=" + image}, c.env()
}

// stop fails if a daemon has crashed, because the figures then describe a degraded cluster.
func (c *cephCluster) stop() error {
	defer c.lan.Remove()
	return c.failure()
}
