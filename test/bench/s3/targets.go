package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The targets, which are the columns of the table.
const (
	oneReplica  = "ashlar"
	minio       = "minio"
	seaweedfs   = "seaweedfs"
	twoReplicas = "ashlar-2"
	mount       = "mount-2"
)

var allTargets = []string{oneReplica, minio, seaweedfs, twoReplicas, mount}

// target is a running system with an empty bucket, or a mount.
type target struct {
	name string
	kind string // the name, or for the previous version the name of the target that it is compared with
	endpoint
	cluster    *harness.Cluster // or nil
	mountPoint string
	data       string   // the directory with the server's files
	pid        int      // of the server, if it is one process
	notes      []string // sentences for the report
	stop       func()
}

// startTargets starts the targets that the options name. The caller must stop the returned targets,
// also after an error.
func startTargets(ctx context.Context, o *options) (all []*target, err error) {
	names := strings.Split(o.targets, ",")
	for _, name := range names {
		if !slices.Contains(allTargets, name) {
			return nil, fmt.Errorf("unknown target %q; choose from %s", name, strings.Join(allTargets, ", "))
		}
	}
	if slices.Contains(names, mount) {
		names = append(names, twoReplicas)
	}
	var cluster *harness.Cluster
	for _, name := range allTargets {
		if !slices.Contains(names, name) {
			continue
		}
		t := &target{name: name, kind: name, data: filepath.Join(o.dir, name), stop: func() {}}
		switch name {
		case oneReplica:
			_, err = t.startAshlar(ctx, o.bin)
		case twoReplicas:
			cluster, err = t.startAshlar(ctx, o.bin)
		case mount:
			err = t.startMount(ctx, cluster)
		case minio:
			err = t.startMinIO(ctx)
		case seaweedfs:
			err = t.startSeaweedFS(ctx)
		}
		if errors.Is(err, exec.ErrNotFound) {
			fmt.Fprintf(os.Stderr, "bench-s3: leaving out %s, which `scripts/deps.sh s3-peers` installs: %v\n", name, err)
			continue
		}
		if all = append(all, t); err != nil {
			return all, fmt.Errorf("cannot start %s: %w", name, err)
		}
	}
	for _, p := range versusPrevious {
		if o.before == figures.NoPrevious || !slices.Contains(names, p.Subject) {
			continue
		}
		t := &target{name: p.Other, kind: p.Subject, data: filepath.Join(o.dir, p.Other), stop: func() {}}
		all = append(all, t)
		if _, err := t.startAshlar(ctx, o.before); err != nil {
			return all, fmt.Errorf("cannot start %s: %w", t.name, err)
		}
	}
	return all, nil
}

func (t *target) startAshlar(ctx context.Context, bin string) (*harness.Cluster, error) {
	nodes, replicas := 1, 1
	if t.kind == twoReplicas {
		nodes, replicas = 3, 2
	}
	c, err := harness.Start(ctx, bin, t.data, "--nodes", fmt.Sprint(nodes), "--replicas", fmt.Sprint(replicas), "--s3")
	if err != nil {
		return nil, err
	}
	t.cluster, t.stop = c, c.Stop
	t.notes = append(t.notes, fmt.Sprintf("Nodes: %d. Replicas: %d.", nodes, replicas))
	if t.pid, err = c.PID("n1"); err != nil {
		return nil, err
	}
	status, err := c.Processes(ctx)
	if err != nil {
		return nil, err
	}
	t.endpoint = endpoint{strings.TrimPrefix(status.S3.Endpoint, "http://"), status.S3.AccessKey, status.S3.SecretKey}
	return c, t.awaitWritable(ctx)
}

func (t *target) startMount(ctx context.Context, c *harness.Cluster) error {
	m, err := c.Mount(ctx, "main", t.data)
	if err != nil {
		return err
	}
	t.mountPoint, t.data, t.stop = m.Dir, c.Dir, m.Unmount
	t.notes = append(t.notes, "A FUSE mount of "+twoReplicas+". Its PUT is a write with fsync, and its GET is a read.")
	return nil
}

func (t *target) startMinIO(ctx context.Context) error {
	t.endpoint = endpoint{"127.0.0.1:19000", "bench", rand.Text()}
	env := []string{"MINIO_ROOT_USER=" + t.accessKey, "MINIO_ROOT_PASSWORD=" + t.secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"}
	return t.startPeer(ctx, "minio", "--version", env, "server", "--quiet", "--address", t.addr, "disk")
}

func (t *target) startSeaweedFS(ctx context.Context) error {
	t.endpoint = endpoint{"127.0.0.1:8333", "bench", rand.Text()}
	env := []string{"AWS_ACCESS_KEY_ID=" + t.accessKey, "AWS_SECRET_ACCESS_KEY=" + t.secret}
	return t.startPeer(ctx, "weed", "version", env, "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=1024", "-volume.max=200", "-s3", "-s3.port.iceberg=0")
}

// startPeer starts a server in the target's directory, and creates the bucket.
func (t *target) startPeer(ctx context.Context, program, versionArg string, env []string, args ...string) error {
	path, err := harness.FindTool("s3-peers", program)
	if err != nil {
		return err
	}
	version, err := exec.CommandContext(ctx, path, versionArg).Output()
	if err != nil {
		return err
	}
	line, _, _ := strings.Cut(string(version), "\n")
	t.notes = append(t.notes, line+", with one replica and default durability settings.")
	if err := os.MkdirAll(t.data, 0o755); err != nil {
		return err
	}
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Env = t.data, append(env, "HOME="+t.data, "AWS_EC2_METADATA_DISABLED=true")
	p, err := harness.StartProcess(cmd, t.data+".log")
	if err != nil {
		return err
	}
	t.pid, t.stop = p.PID, func() { p.Stop(syscall.SIGKILL) }
	err = harness.Poll(ctx, harness.HangTimeout, func() error {
		if p.Exited() {
			return nil
		}
		return t.with(ctx, func(c *client) error {
			resp, err := c.do(http.MethodPut, "", nil, nil, 0)
			if err != nil {
				return err
			}
			return resp.Body.Close()
		})
	})
	if err := errors.Join(err, p.Failure()); err != nil {
		return err
	}
	return t.awaitWritable(ctx)
}

// awaitWritable waits until the server stores an object.
func (t *target) awaitWritable(ctx context.Context) error {
	return harness.Poll(ctx, harness.HangTimeout, func() error {
		return t.with(ctx, func(c *client) error {
			_, err := c.put("ready", nil, mib)
			return err
		})
	})
}
