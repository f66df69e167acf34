//go:build integration

package guests

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
)

// The accounts of initiators, and of the target when it is asked who it is.
const (
	userIn, secretIn   = "initiator", "what-the-initiator-knows"
	userOut, secretOut = "target", "what-the-target-knows"
)

// binary is the ashlar that is tested.
var binary string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		if !Inside() {
			return Main(m)
		}
		dir, err := os.MkdirTemp("", "ashlar-guests-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "ashlar")
		if out, err := exec.Command("go", "build", "-o", binary, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "building ashlar: %v\n%s", err, out)
			return 1
		}
		return Main(m)
	}())
}

// firstGateway is the last part of the address of the first gateway.
const firstGateway = 11

// cluster is a local cluster of three nodes, some of them gateways, and what its
// administrator does.
type cluster struct {
	t        *testing.T
	dir      string
	sdk      *client.Client
	gateways []gateway
}

// gateway is a node and where guests reach it. Each has an address of its own.
type gateway struct{ node, portal string }

func newCluster(t *testing.T, gateways int) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir()}
	args := []string{"dev", "up", "--dir", c.dir}
	for i := range gateways {
		args = append(args, "--portal", net.JoinHostPort(Address(t, firstGateway+i), "3260"))
	}
	up := exec.Command(binary, args...)
	up.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	up.Stderr = os.Stderr
	out, err := up.StdoutPipe()
	if err == nil {
		err = up.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := up.Process.Signal(os.Interrupt); err != nil && !errors.Is(err, os.ErrProcessDone) {
			t.Error(err)
		}
		if err := up.Wait(); err != nil {
			t.Errorf("dev up ended with %v", err)
		}
		if t.Failed() {
			c.logs()
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || !strings.HasPrefix(line, "ready") {
		t.Fatalf("dev up says %q: %v", line, err)
	}
	var st devcluster.Status
	if err := json.Unmarshal(c.ashlar("dev", "status", "--dir", c.dir, "-json"), &st); err != nil {
		t.Fatal(err)
	}
	for _, n := range st.Nodes {
		if n.Portal != "" {
			c.gateways = append(c.gateways, gateway{n.Name, n.Portal})
		}
	}
	conf, err := client.LoadConfig(filepath.Join(c.dir, "client.toml"))
	if err == nil {
		c.sdk, err = client.DialConfig(t.Context(), conf)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.sdk.Close(context.Background()) })
	return c
}

// logs shows what the gateways' nodes said last.
func (c *cluster) logs() {
	for _, g := range c.gateways {
		b, err := os.ReadFile(filepath.Join(c.dir, g.node, "log"))
		if err != nil {
			c.t.Log(err)
		}
		c.t.Logf("the end of the log of %s:\n%s", g.node, b[max(0, len(b)-consoleShown):])
	}
}

// dev does something to the process of a node.
func (c *cluster) dev(verb, node string) {
	c.t.Helper()
	c.ashlar("dev", verb, "--dir", c.dir, node)
}

// owner waits until a gateway has an image, and returns it.
func (c *cluster) owner(image string) gateway {
	c.t.Helper()
	for end := time.Now().Add(bootMax); ; <-time.After(50 * time.Millisecond) {
		all, _, err := client.ImageOwners(c.t.Context(), c.sdk)
		for _, o := range all {
			i := slices.IndexFunc(c.gateways, func(g gateway) bool { return g.node == o.Gateway })
			if o.Source == image && o.Life != 0 && i >= 0 {
				return c.gateways[i]
			}
		}
		if time.Now().After(end) {
			c.t.Fatalf("no gateway has %s: %v, %v", image, all, err)
		}
	}
}

// ashlar runs an ashlar command that must succeed.
func (c *cluster) ashlar(args ...string) []byte {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "ASHLAR_CLUSTER="+filepath.Join(c.dir, "client.toml"))
	out, err := cmd.Output()
	var e *exec.ExitError
	if errors.As(err, &e) {
		c.t.Fatalf("ashlar %s: %v: %s", strings.Join(args, " "), err, e.Stderr)
	} else if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// target makes images and a target with them, LUN 1 and the following, for
// initiators that prove who they are and want the target to.
func (c *cluster) target(name string, size uint64, images ...string) {
	c.t.Helper()
	create := []string{"target", "create", name, "--allow", "ALL"}
	for _, image := range images {
		if _, err := c.sdk.CreateImage(c.t.Context(), image, client.CreateImage{Size: size}); err != nil {
			c.t.Fatal(err)
		}
		create = append(create, "--lun", image)
	}
	c.ashlar(create...)
	for user, secret := range map[string]string{userIn: secretIn, userOut: secretOut} {
		file := filepath.Join(c.dir, user)
		if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
			c.t.Fatal(err)
		}
		c.ashlar("target", "account", "add", user, "--secret-file", file)
	}
	for _, what := range [][]string{{userIn}, {userIn, name}, {userOut, "--outgoing"}, {userOut, name, "--outgoing"}} {
		c.ashlar(append([]string{"target", "account", "bind"}, what...)...)
	}
}

// stored is how many bytes of an image hold data.
func (c *cluster) stored(image string) (n uint64) {
	c.t.Helper()
	i, err := c.sdk.OpenImage(c.t.Context(), image, client.OpenImage{ReadOnly: true})
	if err != nil {
		c.t.Fatal(err)
	}
	runs, err := i.Data(c.t.Context(), 0, i.Size())
	if err = errors.Join(err, i.Close(c.t.Context())); err != nil && !errors.Is(err, ashlar.Canceled) {
		c.t.Fatal(err)
	}
	for _, r := range runs {
		n += r[1] - r[0]
	}
	return n
}
