//go:build integration

package console

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// cluster is the nodes n1, n2 and n3 with the volume "main".
type cluster struct{ *harness.Fixture }

// start starts a cluster. The flags are those of `ashlar dev up`.
func start(t testing.TB, flags ...string) *cluster {
	t.Helper()
	return &cluster{harness.StartFixture(t, flags...)}
}

// addUser adds a console user and passes the password on standard input.
func (c *cluster) addUser(name, password string) {
	c.T.Helper()
	cmd := c.Command(c.Ctx, "console", "user", "add", name)
	cmd.Stdin = strings.NewReader(password)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.T.Fatalf("%v: %v: %s", cmd, err, out)
	}
}

// leader waits for a leader and returns its name and the names of the other nodes.
func (c *cluster) leader() (leader string, others []string) {
	c.T.Helper()
	leader = c.Leader()
	for _, n := range c.DevStatus().Nodes {
		if n.Name != leader {
			others = append(others, n.Name)
		}
	}
	return leader, others
}

// url is where a node has its console: http://127.0.0.1:PORT.
func (c *cluster) url(node string) string {
	c.T.Helper()
	s, err := devcluster.Load(c.Dir)
	if err != nil {
		c.T.Fatal(err)
	}
	n, err := s.Find(node)
	if err != nil {
		c.T.Fatal(err)
	}
	return "http://" + n.Console
}

// get fetches a path from a node as a stranger does. The status is 0 if nobody answers.
func (c *cluster) get(node, path string) (body string, status int) {
	c.T.Helper()
	return read((&http.Client{Timeout: harness.HangTimeout}).Get(c.url(node) + path))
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
