package harness

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
)

var readyLine = regexp.MustCompile(`(?m)^(ready.*)\n`)

// Start starts a local cluster in dir and waits until it is usable. The flags are those of
// `ashlar dev up`. By default the cluster has three nodes and the volume "main".
func Start(ctx context.Context, binary, dir string, flags ...string) (*Cluster, error) {
	c := &Cluster{Binary: binary, Dir: dir}
	if err := c.up(ctx, flags); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Cluster) up(ctx context.Context, flags []string) error {
	log := filepath.Join(c.Dir, "dev.log")
	if err := errors.Join(os.MkdirAll(c.Dir, 0o755), os.WriteFile(log, nil, 0o644)); err != nil {
		return err
	}
	args := append([]string{"dev", "up", "--dir", c.Dir, "--timeout", HangTimeout.String()}, flags...)
	p, err := startProcess(c.Command(context.WithoutCancel(ctx), args...), log, syscall.SIGTERM)
	if err != nil {
		return err
	}
	err = p.awaitReady(ctx, "the cluster is ready", func() bool {
		text, _ := os.ReadFile(log) // An unreadable log shows in the error of awaitReady.
		m := readyLine.FindSubmatch(text)
		if m != nil {
			c.Ready = string(m[1])
		}
		return m != nil
	})
	if err != nil {
		p.Stop(syscall.SIGINT)
		return err
	}
	c.Supervisor = p
	return nil
}

// RunDev runs a subcommand of `ashlar dev`, such as kill or start, on a local cluster.
func (c *Cluster) RunDev(ctx context.Context, verb string, args ...string) error {
	_, err := c.Run(ctx, append([]string{"dev", verb, "--dir", c.Dir}, args...)...)
	return err
}

// Processes returns the output of `ashlar dev status` for a local cluster.
func (c *Cluster) Processes(ctx context.Context) (status devcluster.Status, err error) {
	out, err := c.Run(ctx, "dev", "status", "--dir", c.Dir, "-json")
	if err != nil {
		return status, err
	}
	err = json.Unmarshal([]byte(out), &status)
	return status, err
}

// PID returns the ID of the latest process of a local node. It does not contact the cluster.
func (c *Cluster) PID(node string) (int, error) {
	text, err := os.ReadFile(filepath.Join(c.Dir, node, "pid"))
	if err != nil {
		return 0, err
	}
	var p struct {
		PID int `json:"pid"`
	}
	err = json.Unmarshal(text, &p)
	return p.PID, err
}
