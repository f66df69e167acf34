//go:build integration

package console

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	mebibyte  = 1 << 20
	tryTarget = "iqn.2026-01.org.ashlar.dev:try"
)

var threeNodes = []string{"n1", "n2", "n3"}

// worked is a cluster whose node n1 serves a target.
type worked struct {
	*cluster
	portal, nfs string
	client      *client.Client
}

func (c *worked) ok(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *worked) freePort() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	c.Check(err)
	defer ln.Close()
	return ln.Addr().String()
}

func startWorked(t *testing.T) *worked {
	// With two replicas, one dead node raises the alert about the last copy.
	c := &worked{cluster: start(t, "--target", "--gateways", "1", "--replicas", "2")}
	s, err := devcluster.Load(c.Dir)
	c.Check(err)
	c.portal = s.Nodes[0].Portal
	conf, err := config.FindClient(c.ClientFile(), os.LookupEnv)
	c.Check(err)
	c.client, err = client.DialConfig(t.Context(), client.Config{Cluster: conf.Cluster, Masters: conf.Masters, Secret: conf.Secret, Name: "worker"})
	c.Check(err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Second)
		defer cancel()
		c.client.Close(ctx)
	})
	return c
}

// moveNFS has n1 serve NFS, from its next start, at no port that others may need.
func (c *worked) moveNFS() {
	file := filepath.Join(c.Dir, "n1", "ashlar.toml")
	b, err := os.ReadFile(file)
	c.Check(err)
	c.nfs = c.freePort()
	c.Check(os.WriteFile(file, bytes.Replace(b, []byte("\nportals"), fmt.Appendf(nil, "\nnfs = %q\nnfs3 = false\nportals", c.nfs), 1), 0o600))
	if conf, err := config.LoadServe(file); err != nil || conf.Gateway.NFS != c.nfs {
		c.T.Fatalf("%v in\n%s", err, b)
	}
}

// native writes 4 MiB and reads them in small pieces, most of which no chunkserver is asked for on one machine.
func (c *worked) native(name string) {
	ctx := c.T.Context()
	c.Ashlar("image", "create", name, "--size", "4MiB")
	image, err := c.client.OpenImage(ctx, name, client.OpenImage{})
	c.Check(err)
	b := bytes.Repeat([]byte{1}, 4*mebibyte)
	c.Check(image.WriteAt(ctx, b, 0, false))
	c.Check(image.Sync(ctx))
	for off := 0; off < len(b); off += 4096 {
		c.Check(image.ReadAt(ctx, b[:4096], uint64(off)))
	}
	c.Check(image.Close(ctx))
}

// overISCSI writes 3 MiB and reads 2.
func (c *worked) overISCSI() {
	url := "iscsi://" + c.portal + "/" + tryTarget + "/1"
	c.Eventually("the target is served", func() bool { return exec.Command("iscsi-readcapacity16", url).Run() == nil })
	if out, err := exec.Command("qemu-io", "-f", "raw", "-c", "write 0 3M", "-c", "flush", "-c", "read 0 2M", url).CombinedOutput(); err != nil {
		c.T.Fatalf("qemu-io: %v: %s", err, out)
	}
}

// overNFS writes 5000 bytes and reads 3000.
func (c *worked) overNFS(name string) {
	c.Ashlar("export", "add", "main:/", "--to", "127.0.0.1", "--squash", "none", "--any-port")
	ctx, cancel := context.WithTimeout(c.T.Context(), harness.HangTimeout)
	defer cancel()
	m, err := nfstest.Mount(ctx, nfstest.Config{Name: name, Path: "/main", Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", c.nfs)
	}})
	c.Check(err)
	defer m.Abandon()
	f, err := m.Open(ctx, m.Root(), name, nfstest.How{Create: nfstest.Guarded})
	c.Check(err)
	c.Check(f.WriteSync(ctx, make([]byte, 5000), 0))
	_, err = f.ReadAt(ctx, make([]byte, 3000), 0)
	c.Check(err)
	c.Check(f.Close(ctx))
}

// total adds up the series of some nodes that begin with a name and have all of some labels.
func (c *worked) total(nodes []string, path, name string, labels ...string) (sum float64) {
	for _, node := range nodes {
		body, _ := c.get(node, path)
		for line := range strings.Lines(body) {
			if strings.HasPrefix(line, name) && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
				v, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
				c.Check(err)
				sum += v
			}
		}
	}
	return sum
}

// counted waits for a total. It may be more, but less than twice that: a slow machine has requests sent again.
func (c *worked) counted(want float64, path, name string, labels ...string) {
	c.T.Helper()
	var got float64
	defer func() { c.T.Log(name, labels, "is", got, "of", want) }()
	c.Eventually(name+" has counted", func() bool { got = c.total(threeNodes, path, name, labels...); return got >= want })
	if got >= 2*want {
		c.T.Errorf("%s %v has counted twice", name, labels)
	}
}

func TestWhatClientsDoIsCountedAndRemembered(t *testing.T) {
	c := startWorked(t)
	const read, write = `operation="read"`, `operation="write"`
	c.native("a")
	c.counted(4*mebibyte, "/metrics", "ashlar_request_bytes_total", `service="data"`, write)
	c.counted(4*mebibyte, "/metrics", "ashlar_request_bytes_total", `service="replica"`, write)
	c.counted(8*mebibyte, "/metrics", "ashlar_disk_operation_bytes_total", write)
	c.counted(4*mebibyte, "/metrics/clients", "ashlar_client_bytes_total", `client="worker"`, write)
	c.counted(4*mebibyte, "/metrics/clients", "ashlar_client_bytes_total", `client="worker"`, read)
	c.counted(1024, "/metrics", "ashlar_request_duration_seconds_count", `service="data"`, read)
	c.overISCSI()
	c.counted(3*mebibyte, "/metrics/clients", "ashlar_client_bytes_total", `protocol="iscsi"`, tryTarget, write)
	c.counted(2*mebibyte, "/metrics", "ashlar_request_bytes_total", `service="iscsi"`, read)
	c.counted(3*mebibyte, "/metrics/clients", "ashlar_client_bytes_total", `client="gateway n1"`, write)

	st, err := c.client.Admin().Status(t.Context())
	c.Check(err)
	remembered := func() bool {
		past := activity.History(t.Context(), plumbing.Wire(c.client.Admin()), activity.Peers(st, nil), time.Hour, 360)
		chart := past.Charts[slices.IndexFunc(past.Charts, func(c activity.Chart) bool { return c.Name == "iscsi" })]
		return slices.ContainsFunc(chart.Lines[1].Values, func(v float64) bool { return v > 0 })
	}
	c.Eventually("the history has what the initiator wrote", remembered)

	c.Ashlar("image", "create", "wide", "--size", "128MiB")
	scatter := func(b byte) { // over many groups, of which some are at n1
		image, err := c.client.OpenImage(t.Context(), "wide", client.OpenImage{})
		c.Check(err)
		for off := uint64(0); off < image.Size(); off += 4 * mebibyte {
			c.Check(image.WriteAt(t.Context(), bytes.Repeat([]byte{b}, 4096), off, false))
		}
		c.Check(image.Close(t.Context()))
	}
	scatter(1)
	c.Dev("kill", "n1")
	c.Eventually("n1 is missed", func() bool {
		return c.total([]string{"n2"}, "/metrics/cluster", "ashlar_problem", `kind="node_down"`, `subject="n1"`) == 1
	})
	scatter(2)
	c.moveNFS()
	c.Dev("start", "n1")
	c.Eventually("what n1 gets is counted", func() bool { return c.total([]string{"n1"}, "/metrics", "ashlar_repair_copied_bytes_total") > 0 })
	c.Eventually("the history has outlived its node", remembered)

	c.overNFS("a")
	c.counted(5000, "/metrics/clients", "ashlar_client_bytes_total", `client="127.0.0.1"`, `uses="main:/"`, write)
	c.counted(3000, "/metrics", "ashlar_request_bytes_total", `service="nfs"`, read)
}

func TestAScraperFromElsewhereNeedsAPasswordAndNoLeader(t *testing.T) {
	c := &worked{cluster: start(t)}
	const password = "a long enough password"
	c.addUser("prometheus", password)
	scrape := func(path, password string) (string, int) {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url("n1")+path, nil)
		c.Check(err)
		q.Header.Set("X-Forwarded-For", "192.0.2.1")
		if password != "" {
			q.SetBasicAuth("prometheus", password)
		}
		return read(http.DefaultClient.Do(q))
	}
	for _, path := range []string{"/metrics", "/metrics/cluster", "/metrics/clients"} {
		c.Eventually(path+" is served", func() bool { _, status := scrape(path, password); return status == http.StatusOK })
		if body, status := scrape(path, ""); status != http.StatusUnauthorized {
			t.Errorf("%s without a password: %d %s", path, status, body)
		}
	}
	c.Dev("kill", "n2")
	c.Dev("kill", "n3")
	c.Eventually("it is told that nobody leads", func() bool {
		body, _ := scrape("/metrics/cluster", password)
		return strings.Contains(body, `ashlar_health{state="unknown"} 1`) && strings.Contains(body, `kind="no_leader"`)
	})
}
