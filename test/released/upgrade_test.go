//go:build integration

package released

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

// TestUpgradeNodeByNodeAndBack opens a stored cluster with the ashlar that made it, replaces that
// by the present one, node by node as docs/operations/upgrade.md says, goes back when the nodes have
// certificates, and forward again to retire the secret. A program reads and writes meanwhile, through a
// mount of the released ashlar as long as that is let in, and everything else stays as it was.
func TestUpgradeNodeByNodeAndBack(t *testing.T) {
	t.Parallel()
	present := harness.Binary()
	old, err := Binary(t.Context(), FirstWithTLS)
	if err != nil {
		withoutHistory(t, err)
	}
	harness.Require(t, harness.FUSE)
	if !harness.IsolateTest(t) {
		return
	}
	dir := t.TempDir()
	if err := Unpack(t.Context(), filepath.Join("testdata", FirstWithTLS, "cluster.tar.xz"), dir); err != nil {
		t.Fatal(err)
	}
	c, err := Open(t.Context(), old, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	if err := replace(filepath.Join(c.MountDir, InFlight+"9"), 0); err != nil {
		t.Fatal(err)
	}
	before := list(t, c)
	for _, to := range []string{present, old} {
		c.change(t, to)
		same(t, before, list(t, c))
		if to == present {
			c.awaitCertificates(t)
			program(t, c)
			logged(t, c, old)
		}
	}
	c.change(t, present)
	same(t, before, c.retire(t, old))
}

// logged checks that what a released ashlar changes is in the event log.
func logged(t *testing.T, c *Cluster, old string) {
	t.Helper()
	for _, verb := range []string{"create", "delete"} {
		if out, err := exec.CommandContext(t.Context(), old, "--cluster", c.ClientFile(), "volume", verb, "brief").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	if out, err := c.Run(t.Context(), "events", "--key", "secret"); err != nil || strings.Count(out, "volume brief") != 2 {
		t.Errorf("events: %v\n%s", err, out)
	}
}

// change has every node run another ashlar, the leader last, while a program writes.
func (c *Cluster) change(t *testing.T, binary string) {
	t.Helper()
	c.underLoad(t, func() {
		for _, name := range c.leaderLast(t) {
			c.Binary = binary
			began := time.Now()
			if err := c.restart(t.Context(), name); err != nil {
				t.Error(err)
				break
			}
			t.Logf("%s was changed after %v", name, time.Since(began).Round(time.Millisecond))
		}
	})
}

// underLoad calls f while a program writes, which must not fail.
func (c *Cluster) underLoad(t *testing.T, f func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	rounds := 0
	go func() {
		var err error
		for ; err == nil && ctx.Err() == nil; rounds++ {
			err = replace(filepath.Join(c.MountDir, InFlight+"9"), rounds)
		}
		ended <- err
	}()
	f()
	stop()
	if err := <-ended; err != nil || rounds < 2 {
		t.Fatalf("after %d rounds the program failed: %v", rounds, err)
	}
	if t.Failed() {
		t.FailNow() // a node may be down, and later steps would wait for it
	}
	t.Logf("the program made %d rounds", rounds)
}

// nodeStatus is what this test reads of `ashlar status -json`.
type nodeStatus struct {
	leader       string
	incarnations map[string]string // of each node's present process, by its name
}

func (c *Cluster) status(ctx context.Context) (s nodeStatus, err error) {
	v, err := c.ask(ctx, "status")
	if err != nil {
		return s, err
	}
	all, _ := v.(map[string]any)
	s.leader, _ = all["leader"].(string)
	s.incarnations = map[string]string{}
	nodes, _ := all["nodes"].([]any)
	for _, n := range nodes {
		n, _ := n.(map[string]any)
		s.incarnations[fmt.Sprint(n["name"])] = fmt.Sprint(n["incarnation"])
	}
	return s, nil
}

// leaderLast names all nodes, the one that leads at the end.
func (c *Cluster) leaderLast(t *testing.T) (names []string) {
	t.Helper()
	s, err := c.status(t.Context())
	if err != nil || s.leader == "" {
		t.Fatalf("nobody leads: %v", err)
	}
	for name := range s.incarnations {
		if name != s.leader {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return append(names, s.leader)
}

// restart ends a node in order, as a service manager does, starts it with the cluster's
// present binary, and waits until it has joined and every copy is there.
func (c *Cluster) restart(ctx context.Context, name string) error {
	s, err := c.status(ctx)
	if err != nil {
		return err
	}
	pid, err := c.PID(name)
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	if err := harness.Await(ctx, name+" ends", func() bool { return !running(pid) }); err != nil {
		return err
	}
	// The `dev start` of the first release waits for a node by binding its port, which can make the node fail.
	supervisor := devcluster.Cluster{Dir: c.Dir, Exe: c.Binary}
	if err := supervisor.Start(ctx, name); err != nil {
		return err
	}
	if err := harness.Await(ctx, name+" registers", func() bool {
		now, err := c.status(ctx)
		return err == nil && now.incarnations[name] != s.incarnations[name]
	}); err != nil {
		return err
	}
	_, err = c.Run(ctx, "status", "--wait", "--timeout", harness.HangTimeout.String())
	return err
}

// running reports whether a process has a live thread. Its first thread can end before the others,
// which then still hold its sockets and locks.
func running(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return !strings.HasPrefix(rest, "Z") && !strings.HasPrefix(rest, "X") || len(threads) > 1
}

// replace writes a file anew, durably, and reads it back.
func replace(name string, round int) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	want := Round(9, round)
	_, err = f.Write(want)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	got, err := os.ReadFile(name)
	if err == nil && string(got) != string(want) {
		err = fmt.Errorf("round %d: read %d bytes that were not written", round, len(got))
	}
	return err
}

// accessed is what reading changes.
var accessed = regexp.MustCompile(` atime=\S+`)

// list describes all that a cluster has, but when it was read.
func list(t *testing.T, c *Cluster) string {
	t.Helper()
	s, err := c.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return accessed.ReplaceAllString(s, "")
}

// program runs a program that was written against package client of the first release.
func program(t *testing.T, c *Cluster) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "run", "./testdata/"+First+"/program", c.ClientFile()).CombinedOutput()
	if err != nil {
		t.Errorf("the program of %s: %v\n%s", First, err, out)
	}
}
