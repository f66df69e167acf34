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
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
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
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *worked) freePort() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	c.ok(err)
	defer ln.Close()
	return ln.Addr().String()
}

func startWorked(t *testing.T) *worked {
	c := &worked{cluster: start(t, "--target", "--gateways", "1")}
	s, err := devcluster.Load(c.Dir)
	c.ok(err)
	c.portal = s.Nodes[0].Portal
	conf, err := config.FindClient(c.ClientFile(), os.LookupEnv)
	c.ok(err)
	c.client, err = client.DialConfig(t.Context(), client.Config{Cluster: conf.Cluster, Masters: conf.Masters, Secret: conf.Secret, Name: "worker"})
	c.ok(err)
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
	c.ok(err)
	c.nfs = c.freePort()
	c.ok(os.WriteFile(file, bytes.Replace(b, []byte("\nportals"), fmt.Appendf(nil, "\nnfs = %q\nnfs3 = false\nportals", c.nfs), 1), 0o600))
	if conf, err := config.LoadServe(file); err != nil || conf.Gateway.NFS != c.nfs {
		c.t.Fatalf("%v in\n%s", err, b)
	}
}

// native writes 4 MiB and reads them in small pieces, most of which no chunkserver is asked for on one machine.
func (c *worked) native(name string) {
	ctx := c.t.Context()
	c.ashlar("image", "create", name, "--size", "4MiB")
	image, err := c.client.OpenImage(ctx, name, client.OpenImage{})
	c.ok(err)
	b := bytes.Repeat([]byte{1}, 4*mebibyte)
	c.ok(image.WriteAt(ctx, b, 0, false))
	c.ok(image.Sync(ctx))
	for off := 0; off < len(b); off += 4096 {
		c.ok(image.ReadAt(ctx, b[:4096], uint64(off)))
	}
	c.ok(image.Close(ctx))
}

// overISCSI writes 3 MiB and reads 2.
func (c *worked) overISCSI() {
	url := "iscsi://" + c.portal + "/" + tryTarget + "/1"
	c.poll("the target is served", func() bool { return exec.Command("iscsi-readcapacity16", url).Run() == nil })
	if out, err := exec.Command("qemu-io", "-f", "raw", "-c", "write 0 3M", "-c", "flush", "-c", "read 0 2M", url).CombinedOutput(); err != nil {
		c.t.Fatalf("qemu-io: %v: %s", err, out)
	}
}

// overNFS writes 5000 bytes and reads 3000.
func (c *worked) overNFS(name string) {
	c.ashlar("export", "add", "main:/", "--to", "127.0.0.1", "--squash", "none", "--any-port")
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	m, err := nfstest.Mount(ctx, nfstest.Config{Name: name, Path: "/main", Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", c.nfs)
	}})
	c.ok(err)
	defer m.Abandon()
	f, err := m.Open(ctx, m.Root(), name, nfstest.How{Create: nfstest.Guarded})
	c.ok(err)
	c.ok(f.WriteSync(ctx, make([]byte, 5000), 0))
	_, err = f.ReadAt(ctx, make([]byte, 3000), 0)
	c.ok(err)
	c.ok(f.Close(ctx))
}

// total adds up the series of some nodes that begin with a name and have all of some labels.
func (c *worked) total(nodes []string, path, name string, labels ...string) (sum float64) {
	for _, node := range nodes {
		body, _ := c.get(node, path)
		for line := range strings.Lines(body) {
			if strings.HasPrefix(line, name) && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
				v, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
				c.ok(err)
				sum += v
			}
		}
	}
	return sum
}

// counted waits for a total. It may be more, but less than twice that: a slow machine has requests sent again.
func (c *worked) counted(want float64, path, name string, labels ...string) {
	c.t.Helper()
	var got float64
	defer func() { c.t.Log(name, labels, "is", got, "of", want) }()
	c.poll(name+" has counted", func() bool { got = c.total(threeNodes, path, name, labels...); return got >= want })
	if got >= 2*want {
		c.t.Errorf("%s %v has counted twice", name, labels)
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

	st, err := c.client.Status(t.Context())
	c.ok(err)
	remembered := func() bool {
		past := activity.History(t.Context(), c.client, activity.Peers(st, nil), time.Hour, 360)
		chart := past.Charts[slices.IndexFunc(past.Charts, func(c activity.Chart) bool { return c.Name == "iscsi" })]
		return slices.ContainsFunc(chart.Lines[1].Values, func(v float64) bool { return v > 0 })
	}
	c.poll("the history has what the initiator wrote", remembered)

	c.ashlar("image", "create", "wide", "--size", "128MiB")
	scatter := func(b byte) { // over many groups, of which some are at n1
		image, err := c.client.OpenImage(t.Context(), "wide", client.OpenImage{})
		c.ok(err)
		for off := uint64(0); off < image.Size(); off += 4 * mebibyte {
			c.ok(image.WriteAt(t.Context(), bytes.Repeat([]byte{b}, 4096), off, false))
		}
		c.ok(image.Close(t.Context()))
	}
	scatter(1)
	c.dev("kill", "n1")
	c.poll("n1 is missed", func() bool {
		return c.total([]string{"n2"}, "/metrics/cluster", "ashlar_problem", `kind="node_down"`, `subject="n1"`) == 1
	})
	scatter(2)
	c.moveNFS()
	c.dev("start", "n1")
	c.poll("what n1 gets is counted", func() bool { return c.total([]string{"n1"}, "/metrics", "ashlar_repair_copied_bytes_total") > 0 })
	c.poll("the history has outlived its node", remembered)

	c.overNFS("a")
	c.counted(5000, "/metrics/clients", "ashlar_client_bytes_total", `client="127.0.0.1"`, `uses="main:/"`, write)
	c.counted(3000, "/metrics", "ashlar_request_bytes_total", `service="nfs"`, read)
}

func TestAScraperFromElsewhereNeedsAPasswordAndNoLeader(t *testing.T) {
	c := &worked{cluster: start(t)}
	const password = "a long enough password"
	_, err := c.try(password, "console", "user", "add", "prometheus")
	c.ok(err)
	scrape := func(path, password string) (string, int) {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url("n1")+path, nil)
		c.ok(err)
		q.Header.Set("X-Forwarded-For", "192.0.2.1")
		if password != "" {
			q.SetBasicAuth("prometheus", password)
		}
		return read(http.DefaultClient.Do(q))
	}
	for _, path := range []string{"/metrics", "/metrics/cluster", "/metrics/clients"} {
		c.poll(path+" is served", func() bool { _, status := scrape(path, password); return status == http.StatusOK })
		if body, status := scrape(path, ""); status != http.StatusUnauthorized {
			t.Errorf("%s without a password: %d %s", path, status, body)
		}
	}
	c.dev("kill", "n2")
	c.dev("kill", "n3")
	c.poll("it is told that nobody leads", func() bool {
		body, _ := scrape("/metrics/cluster", password)
		return strings.Contains(body, `ashlar_health{state="unknown"} 1`) && strings.Contains(body, `kind="no_leader"`)
	})
}
