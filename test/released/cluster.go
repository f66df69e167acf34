package released

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/test/harness/devup"
)

// Cluster is a cluster of stored directories, mounted at Mount.
type Cluster struct {
	*devup.Cluster
	Binary string
	Mount  string
}

// Open starts the cluster in dir/cluster, making it first if there is none.
func Open(ctx context.Context, binary, dir string, flags ...string) (*Cluster, error) {
	c := &Cluster{Binary: binary, Mount: filepath.Join(dir, "mnt")}
	flags = append([]string{"--mount", c.Mount}, flags...)
	if n := nodes(filepath.Join(dir, "cluster")); n > 0 {
		flags = append(flags, "--nodes", strconv.Itoa(n))
	}
	up, err := devup.Start(ctx, binary, dir, "main", flags...)
	c.Cluster = up
	return c, err
}

// Ashlar runs a command and returns what it prints.
func (c *Cluster) Ashlar(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Env = append(os.Environ(), "ASHLAR_CLUSTER="+c.ClientFile(), "TZ=UTC")
	out, err := cmd.Output()
	var e *exec.ExitError
	if errors.As(err, &e) {
		err = fmt.Errorf("ashlar %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(e.Stderr))
	}
	return string(out), err
}
