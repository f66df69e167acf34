package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The subjects, which are the columns of the table.
const (
	current  = "ashlar"
	restic   = "restic"
	previous = "previous"
)

// credentials are for the store, which accepts any.
var credentials = []string{"AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench"}

// subject is a program that backs up the files of a mounted volume.
type subject struct {
	name   string
	source string // the mount point
	node   int    // the process that takes the backups, or 0 if the command does
	note   string // for the report
	// prepare returns the command that makes an empty store usable. It is nil if there is none.
	prepare func(context.Context) *exec.Cmd
	backUp  func(ctx context.Context, full bool) *exec.Cmd
	restore func(ctx context.Context, dir string) *exec.Cmd
}

// startSubjects starts and fills a cluster for each version of Ashlar. restic reads the mount of the
// current one. The caller must call stop, also after an error.
func startSubjects(ctx context.Context, o *options, s *store) (all []*subject, stop func(), err error) {
	var stops []func()
	stop = func() {
		for _, f := range slices.Backward(stops) {
			f()
		}
	}
	for _, version := range [][2]string{{current, o.bin}, {previous, o.before}} {
		name, bin := version[0], version[1]
		if bin == figures.NoPrevious {
			continue
		}
		c, err := harness.Start(ctx, bin, filepath.Join(o.dir, name), "--nodes", fmt.Sprint(o.nodes), "--replicas", "1")
		if err != nil {
			return nil, stop, err
		}
		stops = append(stops, c.Stop)
		m, err := c.Mount(ctx, "main", filepath.Join(o.dir, name+"-mount"))
		if err != nil {
			return nil, stop, err
		}
		stops = append(stops, m.Unmount)
		t, err := newAshlar(ctx, name, fmt.Sprint("n", o.nodes), c, m.Dir, s)
		if err == nil {
			err = fill(ctx, o, m.Dir)
		}
		if err != nil {
			return nil, stop, err
		}
		all = append(all, t)
	}
	if o.restic {
		all = append(all, newRestic(o, all[0].source, s))
	}
	return all, stop, nil
}

// newAshlar adds the job while the volume is empty, so that its first backup is not measured.
func newAshlar(ctx context.Context, name, node string, c *harness.Cluster, mount string, s *store) (t *subject, err error) {
	c.Env = append(c.Env, credentials...)
	key, location := filepath.Join(c.Dir, "backup.key"), "s3://backups/"+name
	for _, args := range [][]string{
		{"keygen", key},
		{"add", "job", "main:", location, "--endpoint", s.endpoint, "--key-file", key, "--node", node, "--every", "365d", "--keep", "365d"},
		{"run", "job"},
	} {
		if _, err := c.Run(ctx, append([]string{"backup"}, args...)...); err != nil {
			return nil, err
		}
	}
	t = &subject{
		name: name, source: mount,
		backUp: func(ctx context.Context, full bool) *exec.Cmd {
			return c.Command(ctx, "backup", "run", "job", fmt.Sprint("--full=", full))
		},
		restore: func(ctx context.Context, dir string) *exec.Cmd {
			return c.Command(ctx, "backup", "restore", location, "job", dir, "--local", "--endpoint", s.endpoint, "--key-file", key)
		},
	}
	t.node, err = c.PID(node)
	return t, err
}

func newRestic(o *options, mount string, s *store) *subject {
	command := func(ctx context.Context, cache string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, restic, append([]string{"--quiet", "--repo", "s3:" + s.endpoint + "/backups/restic", "--cache-dir", filepath.Join(o.dir, cache)}, args...)...)
		cmd.Dir, cmd.Env = mount, slices.Concat(os.Environ(), credentials, []string{"RESTIC_PASSWORD=bench"})
		return cmd
	}
	return &subject{
		name: restic, source: mount,
		prepare: func(ctx context.Context) *exec.Cmd { return command(ctx, "cache", "init") },
		backUp: func(ctx context.Context, _ bool) *exec.Cmd {
			return command(ctx, "cache", "backup", "--exclude", ".snapshots", ".")
		},
		// After a disaster, the cache of the backups is gone.
		restore: func(ctx context.Context, dir string) *exec.Cmd {
			return command(ctx, "restore-cache", "restore", "latest", "--target", dir)
		},
	}
}

// runCommand returns the peak memory of a command in MiB. It polls, because the figure of wait(2)
// includes the memory of this process.
func runCommand(cmd *exec.Cmd) (peak float64, err error) {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended, ticker := make(chan error), time.NewTicker(50*time.Millisecond)
	defer ticker.Stop()
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case <-ticker.C:
			peak = max(peak, harness.Memory(cmd.Process.Pid))
		case err := <-ended:
			if err != nil {
				return 0, fmt.Errorf("%s: %w: %.2000s", strings.Join(cmd.Args, " "), err, &out)
			}
			return peak, nil
		}
	}
}
