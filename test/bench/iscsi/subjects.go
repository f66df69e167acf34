package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	iqn = "iqn.2026-01.org.example:bench"
	// tgtPort is where tgt listens, and tgtControl the number of its socket.
	tgtPort    = 33260
	tgtControl = "97"
)

// tgt is a tgtd of this run's own.
type tgt struct{ daemon *harness.Process }

// startTgt serves two files on the local disk, with tgt's default settings.
func startTgt(ctx context.Context, o *options, luns map[string][]lun) (*tgt, error) {
	portal := fmt.Sprintf("127.0.0.1:%d", tgtPort)
	daemon, err := harness.StartProcess(exec.Command("tgtd", "-f", "-C", tgtControl, "--iscsi", "portal="+portal), filepath.Join(o.dir, "tgtd.log"))
	if err != nil {
		return nil, fmt.Errorf("%w (scripts/deps.sh peers installs tgt)", err)
	}
	t := &tgt{daemon}
	err = t.configure(ctx, o, portal, luns)
	if err != nil {
		t.stop()
	}
	return t, err
}

func (t *tgt) configure(ctx context.Context, o *options, portal string, luns map[string][]lun) error {
	if err := harness.Await(ctx, "tgtd", func() bool { return tgtadm(ctx, "target", "show") == nil }); err != nil {
		return err
	}
	if err := tgtadm(ctx, "target", "new", "--tid", "1", "--targetname", iqn); err != nil {
		return err
	}
	for i, name := range []string{tgtCached, tgtTwo} {
		file := filepath.Join(o.dir, name+".img")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			return err
		}
		if err := os.Truncate(file, o.size); err != nil {
			return err
		}
		n := strconv.Itoa(i + 1)
		args := []string{"--tid", "1", "--lun", n, "--backing-store", file, "--bstype", "rdwr"}
		if err := tgtadm(ctx, "logicalunit", "new", args...); err != nil {
			return err
		}
		luns[name] = []lun{{fmt.Sprintf("iscsi://%s/%s/%s", portal, iqn, n), t.daemon.PID, &disk{}}}
	}
	luns[tgtTwo] = append(luns[tgtTwo], luns[tgtCached]...)
	return tgtadm(ctx, "target", "bind", "--tid", "1", "--initiator-address", "ALL")
}

func tgtadm(ctx context.Context, mode, op string, args ...string) error {
	args = append([]string{"-C", tgtControl, "--lld", "iscsi", "--mode", mode, "--op", op}, args...)
	return harness.Exec(ctx, "tgtadm", args...)
}

func (t *tgt) stop() { t.daemon.Stop(syscall.SIGKILL) } // it ends by no other signal

// cluster is three nodes of which each is a gateway, too.
type cluster struct{ *harness.Cluster }

// nodes are the nodes by name, with their processes and portals, and who leads.
func (c *cluster) nodes(ctx context.Context) (nodes map[string]devcluster.NodeStatus, leader string, err error) {
	st, err := c.Processes(ctx)
	if err != nil {
		return nil, "", err
	}
	nodes = map[string]devcluster.NodeStatus{}
	for _, n := range st.Nodes {
		nodes[n.Name] = n
	}
	return nodes, st.Leader, nil
}

// images are what the cluster serves, as LUN 1 and on: on the disks with a label, and
// in the hands of a gateway that is on a node with one of them.
var images = []struct{ pool, copies, label, gateway string }{
	{one, "1", "n1", "n1"},
	{two, "2", "pair", "n1"},
	{"beside", "1", "n1", "n1"},
	{"apart", "1", "n2", "n2"},
}

// startCluster makes the images.
func startCluster(ctx context.Context, bin, dir string, o *options, luns map[string][]lun) (*cluster, error) {
	up, err := harness.Start(ctx, bin, dir, "--gateways", "3", "--replicas", "2")
	if err != nil {
		return nil, err
	}
	c := &cluster{up}
	if err = c.serve(ctx, o, luns); err != nil {
		c.Stop()
	}
	return c, err
}

func (c *cluster) serve(ctx context.Context, o *options, luns map[string][]lun) error {
	nodes, _, err := c.nodes(ctx)
	if err != nil {
		return err
	}
	disks, err := c.disks(ctx)
	if err != nil {
		return err
	}
	steps := [][]string{
		{"disk", "set", disks["n1"], "--labels", "n1,pair"}, {"disk", "set", disks["n2"], "--labels", "n2,pair"},
		{"target", "create", iqn, "--allow", "ALL"},
	}
	var at []lun
	for i, m := range images {
		steps = append(steps,
			[]string{"pool", "create", m.pool, "--replicas", m.copies, "--labels", m.label},
			[]string{"status", "--wait"},
			[]string{"image", "create", m.pool + "/bench", "--size", strconv.FormatInt(o.size, 10)},
			[]string{"target", "lun", "add", iqn, m.pool + "/bench", "--lun", strconv.Itoa(i + 1)},
			[]string{"image", "own", m.pool + "/bench", m.gateway})
		at = append(at, through(nodes[m.gateway], i+1, &disk{}))
	}
	for _, s := range steps {
		if _, err := c.Run(ctx, s...); err != nil {
			return err
		}
	}
	luns[one], luns[two], luns[oneGateway], luns[twoGateways] = at[:1], at[1:2], []lun{at[0], at[2]}, []lun{at[0], at[3]}
	luns[optimized], luns[other] = at[1:2], []lun{through(nodes["n2"], 2, at[1].disk)}
	return nil
}

// through is a LUN by way of a node's gateway.
func through(n devcluster.NodeStatus, number int, d *disk) lun {
	return lun{fmt.Sprintf("iscsi://%s/%s/%d", n.Portal, iqn, number), n.PID, d}
}

// disks returns the number of each node's disk.
func (c *cluster) disks(ctx context.Context) (map[string]string, error) {
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, d := range st.Disks {
		out[d.Node] = strconv.FormatUint(uint64(d.ID), 10)
	}
	return out, nil
}
