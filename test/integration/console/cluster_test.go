//go:build integration

package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness/devup"
)

// patience is how long anything may take on a busy machine.
const patience = time.Minute

// binary is the product: ASHLAR_BINARY, or built for these tests.
var binary = os.Getenv("ASHLAR_BINARY")

func TestMain(m *testing.M) {
	if binary == "" {
		dir, err := os.MkdirTemp("", "ashlar-console-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "ashlar")
		if out, err := exec.Command("go", "build", "-o", binary, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput(); err != nil {
			panic(fmt.Sprintf("building ashlar: %v\n%s", err, out))
		}
	}
	m.Run()
}

// cluster is nodes n1, n2 and n3 with the volume main.
type cluster struct {
	*devup.Cluster
	t testing.TB
}

// start starts a cluster for one test. Flags are more of `ashlar dev up`.
func start(t testing.TB, flags ...string) *cluster {
	t.Helper()
	up, err := devup.Start(t.Context(), binary, t.TempDir(), "main", flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(up.Dir, "n*", "log"))
			for _, name := range logs {
				b, _ := os.ReadFile(name)
				t.Logf("the end of %s:\n%s", name, b[max(0, len(b)-2000):])
			}
		}
		up.Stop()
	})
	return &cluster{up, t}
}

// try runs a command with some input and returns its output. What it complained of is in the error.
func (c *cluster) try(input string, args ...string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), binary, args...)
	var said bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), "ASHLAR_CLUSTER="+c.ClientFile()), strings.NewReader(input), &said
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ashlar %s: %w: %s", strings.Join(args, " "), err, &said)
	}
	return string(out), err
}

// ashlar runs a command that has to succeed.
func (c *cluster) ashlar(args ...string) string {
	c.t.Helper()
	out, err := c.try("", args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// dev does something to a node: kill, start, pause, resume.
func (c *cluster) dev(verb, node string) {
	c.t.Helper()
	c.ashlar("dev", verb, "--dir", c.Dir, node)
}

// poll waits until something holds.
func (c *cluster) poll(what string, ok func() bool) {
	c.t.Helper()
	if err := devup.Await(c.t.Context(), what, patience, ok); err != nil {
		c.t.Fatal(err)
	}
}

// leader waits until a node leads, and returns it and the others.
func (c *cluster) leader() (leader string, others []string) {
	c.t.Helper()
	var st devcluster.Status
	c.poll("a node leads", func() bool {
		return json.Unmarshal([]byte(c.ashlar("dev", "status", "--dir", c.Dir, "-json")), &st) == nil && st.Leader != ""
	})
	for _, n := range st.Nodes {
		if !n.Leader {
			others = append(others, n.Name)
		}
	}
	return st.Leader, others
}

// url is where a node has its console: http://127.0.0.1:PORT.
func (c *cluster) url(node string) string {
	c.t.Helper()
	s, err := devcluster.Load(c.Dir)
	if err != nil {
		c.t.Fatal(err)
	}
	n, err := s.Find(node)
	if err != nil {
		c.t.Fatal(err)
	}
	return "http://" + n.Console
}

// get fetches a path from a node as a stranger does. The status is 0 if nobody answers.
func (c *cluster) get(node, path string) (body string, status int) {
	c.t.Helper()
	return read((&http.Client{Timeout: patience}).Get(c.url(node) + path))
}

func read(r *http.Response, err error) (body string, status int) {
	if err != nil {
		return err.Error(), 0
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error(), 0
	}
	return string(b), r.StatusCode
}
