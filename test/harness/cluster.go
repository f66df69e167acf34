package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/report"
)

// Cluster is a cluster of real processes. Each node has a directory in Dir, named n1, n2 and so on.
type Cluster struct {
	Binary string   // the ashlar binary
	Dir    string   // the directory with the nodes, the client file and the logs
	Env    []string // additional environment of commands, mounts and local nodes

	// Supervisor is the `ashlar dev up` process of a local cluster, and Ready is the line that
	// it printed when the cluster became usable.
	Supervisor *Process
	Ready      string

	// Hosts are the nodes of a cluster in network namespaces. Commands run in the namespace
	// ClientNamespace.
	Hosts           []*Host
	ClientNamespace Namespace

	clientFile string // overrides the administrator's client file
}

// ClientFile returns the path of the client configuration file.
func (c *Cluster) ClientFile() string {
	if c.clientFile != "" {
		return c.clientFile
	}
	return filepath.Join(c.Dir, "client.toml")
}

// As returns a view of the cluster whose commands and mounts use another client file.
func (c *Cluster) As(clientFile string) *Cluster {
	view := *c
	view.clientFile = clientFile
	return &view
}

// Environ returns the environment in which a program finds the cluster and the ashlar binary.
func (c *Cluster) Environ() []string {
	env := append(os.Environ(), c.Env...)
	return append(env, "ASHLAR_CLUSTER="+c.ClientFile(), "PATH="+filepath.Dir(c.Binary)+":"+os.Getenv("PATH"))
}

// Command returns an ashlar command for the cluster.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := c.ClientNamespace.Command(ctx, append([]string{c.Binary}, args...)...)
	cmd.Env = c.Environ()
	return cmd
}

// Run runs an ashlar command and returns its standard output, even if the command fails. The error
// wraps an *exec.ExitError and contains all output.
func (c *Cluster) Run(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := c.Command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ashlar %s: %w: %s%s", strings.Join(args, " "), err, &stderr, out)
	}
	return string(out), err
}

// Status returns the output of `ashlar status`, whether or not the cluster is healthy.
func (c *Cluster) Status(ctx context.Context) (status report.Status, err error) {
	out, err := c.Run(ctx, "status", "-json")
	if out == "" && err != nil {
		return status, err
	}
	err = json.Unmarshal([]byte(out), &status)
	return status, err
}

// Logs returns the ends of the logs of all nodes and mounts.
func (c *Cluster) Logs() string {
	var all strings.Builder
	for _, pattern := range []string{"n[0-9]*/log", "*.log"} {
		logs, _ := filepath.Glob(filepath.Join(c.Dir, pattern)) // The patterns are valid.
		for _, log := range logs {
			all.WriteString(Tail(log))
		}
	}
	return all.String()
}

// Stop stops a local cluster gracefully. It kills the nodes of a cluster on hosts and removes their
// namespaces. Stop does nothing if c is nil or already stopped.
func (c *Cluster) Stop() {
	if c == nil {
		return
	}
	c.Supervisor.Stop(syscall.SIGINT)
	for _, h := range c.Hosts {
		h.Remove()
	}
}
