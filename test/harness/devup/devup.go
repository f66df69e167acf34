// Package devup starts clusters of real processes, with `ashlar dev up`, for the
// commands that measure or check one: test/bench/files, test/bench/scale, test/soak.
//
// A Cluster is used by one goroutine; another reads what its process prints.
// Nothing survives a crash but the cluster's directory.
package devup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	// readyTimeout is how long a cluster may take to be ready.
	readyTimeout = time.Minute
	// stopTimeout is how long its process, or another, may take to end.
	stopTimeout = 30 * time.Second
)

// Cluster is nodes on this machine, three if it was not told otherwise, each a process with master and
// chunkserver.
type Cluster struct {
	Dir   string // of its nodes
	Ready string // what it said when it was
	up    *exec.Cmd
}

// Start makes a cluster in dir/cluster with a volume and waits until it is ready.
// Its messages are in dir/dev.log, and at the end of an error. Flags are more of
// `ashlar dev up`.
func Start(ctx context.Context, bin, dir, volume string, flags ...string) (*Cluster, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "dev.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	c := &Cluster{Dir: filepath.Join(dir, "cluster")}
	c.up = exec.Command(bin, append([]string{"dev", "up", "--dir", c.Dir, "--nodes", "3", "--volume", volume}, flags...)...)
	c.up.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.up.Stderr = log
	out, err := c.up.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.up.Start(); err != nil {
		return nil, fmt.Errorf("%w; build it with make build", err)
	}
	if c.Ready, err = await(ctx, out); err == nil {
		return c, nil
	}
	c.Stop()
	b, _ := os.ReadFile(log.Name()) // for the message only
	return nil, fmt.Errorf("%w: %s", err, b)
}

// await waits until the cluster says that it is ready, and reads on after that.
func await(ctx context.Context, out io.Reader) (string, error) {
	said := make(chan string, 1)
	go func() {
		s := bufio.NewScanner(out)
		for s.Scan() {
			if strings.HasPrefix(s.Text(), "ready") {
				said <- s.Text()
				break
			}
		}
		for s.Scan() { // or its process blocks
		}
		close(said)
	}()
	late := time.NewTimer(readyTimeout)
	defer late.Stop()
	select {
	case line := <-said:
		if line == "" {
			return "", errors.New("the cluster ended before it was ready")
		}
		return line, nil
	case <-late.C:
		return "", fmt.Errorf("the cluster was not ready within %v", readyTimeout)
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// Mount serves a volume at a directory, which it makes, by a process that the caller ends.
// Its messages are in a file beside that, NAME.log. Flags are more of `ashlar mount`.
func (c *Cluster) Mount(ctx context.Context, bin, volume, dir string, flags ...string) (*exec.Cmd, error) {
	return Mount(ctx, bin, c.ClientFile()+":"+volume, dir, flags...)
}

// Mount is Cluster.Mount of CLUSTER:VOLUME.
func Mount(ctx context.Context, bin, source, dir string, flags ...string) (*exec.Cmd, error) {
	log, err := os.Create(dir + ".log")
	if err = errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	defer log.Close()
	m := exec.Command(bin, append(append([]string{"mount", "--foreground"}, flags...), source, dir)...)
	m.Stdout, m.Stderr = log, log
	m.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := m.Start(); err != nil {
		return nil, err
	}
	return m, Await(ctx, dir+" is mounted; see "+log.Name(), readyTimeout, func() bool {
		var here, above syscall.Stat_t
		return syscall.Stat(dir, &here) == nil && syscall.Stat(filepath.Dir(dir), &above) == nil && here.Dev != above.Dev
	})
}

// Await polls a condition until it holds or the time is over.
func Await(ctx context.Context, what string, limit time.Duration, ok func() bool) error {
	deadline := time.NewTimer(limit)
	tick := time.NewTicker(50 * time.Millisecond)
	defer deadline.Stop()
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			return fmt.Errorf("%s: not after %v", what, limit)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// PID returns the process of a node.
func (c *Cluster) PID(node string) (int, error) {
	b, err := os.ReadFile(filepath.Join(c.Dir, node, "pid"))
	if err != nil {
		return 0, err
	}
	var p struct {
		PID int `json:"pid"`
	}
	return p.PID, json.Unmarshal(b, &p)
}

// ClientFile is the file that names the cluster to clients.
func (c *Cluster) ClientFile() string { return filepath.Join(c.Dir, "client.toml") }

// Stop stops all of it. A nil Cluster is stopped.
func (c *Cluster) Stop() {
	if c != nil {
		End(c.up, syscall.SIGINT)
	}
}

// End signals a process that the caller started and waits until it is gone; if
// that takes long it is killed. One that was not started is gone.
func End(c *exec.Cmd, sig syscall.Signal) {
	if c == nil || c.Process == nil {
		return
	}
	_ = c.Process.Signal(sig) // it may be gone
	late := time.AfterFunc(stopTimeout, func() { _ = c.Process.Kill() })
	defer late.Stop()
	_ = c.Wait() // how it ended says nothing
}
