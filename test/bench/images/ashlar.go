package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/bench/network"
	"github.com/ashlarfs/ashlar/test/harness"
)

// ashlarCluster is three nodes, and an NBD server on the client.
type ashlarCluster struct {
	harness.Cluster
	devices
	lan        *network.Network
	diskDirs   []string
	nbd        *harness.Process
	socket     string
	fuaLibrary string
	lost       *harness.Host // see loseServer
}

// startAshlar starts a new cluster of one version, and serves empty images with the given sizes in MiB.
func (s *session) startAshlar(ctx context.Context, column string, sizes map[string]int) (*ashlarCluster, error) {
	lan, err := s.newNetwork(ctx, column)
	if err != nil {
		return nil, err
	}
	a := &ashlarCluster{
		Cluster: harness.Cluster{Binary: s.bin, Dir: filepath.Join(s.dir, column), Hosts: lan.Servers},
		devices: s.disks, lan: lan, socket: fmt.Sprintf("/run/nbd%d.sock", s.subnets), fuaLibrary: s.fuaLibrary(),
	}
	if column == previous {
		a.Binary = s.before
	}
	for _, d := range s.disks {
		dir := filepath.Join(d.Dir, column)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return nil, err
		}
		a.diskDirs = append(a.diskDirs, dir)
	}
	err = a.Configure(func(h *harness.Host, c *config.Serve) {
		harness.TwoReplicas(h, c)
		c.Disks[0].Path = a.diskDirs[slices.Index(a.Hosts, h)]
	})
	if err != nil {
		return nil, err
	}
	if err := a.StartNodes(ctx); err != nil {
		return nil, err
	}
	serve := []string{"nbd", "serve", "--socket", a.socket}
	for image, mib := range sizes {
		if err := a.create(ctx, image, mib); err != nil {
			return nil, err
		}
		serve = append(serve, image)
	}
	if a.nbd, err = harness.StartProcess(a.Command(ctx, serve...), filepath.Join(a.Dir, "nbd.log")); err != nil {
		return nil, err
	}
	err = harness.Await(ctx, "the NBD server's socket", func() bool {
		_, err := os.Stat(a.socket)
		return err == nil || a.nbd.Exited()
	})
	return a, errors.Join(err, a.nbd.Failure())
}

func (a *ashlarCluster) exec(ctx context.Context, args ...string) error {
	_, err := a.Run(ctx, args...)
	return err
}

func (a *ashlarCluster) create(ctx context.Context, image string, mib int) error {
	return a.exec(ctx, "image", "create", image, "--size", fmt.Sprint(mib, "MiB"))
}

func (a *ashlarCluster) snapshot(ctx context.Context, image, name string) error {
	return a.exec(ctx, "image", "snapshot", "create", image+"@"+name)
}

// dropCaches evicts only this cluster's files, so that the other systems keep their caches.
func (a *ashlarCluster) dropCaches(context.Context) error { return a.eachDataFile(evict) }

// eachDataFile calls f for every chunk file and shard. It skips those that are deleted meanwhile.
func (a *ashlarCluster) eachDataFile(f func(path string) error) (err error) {
	visit := func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			err = f(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	for _, dir := range a.diskDirs {
		err = errors.Join(err, filepath.WalkDir(filepath.Join(dir, "chunks"), visit), filepath.WalkDir(filepath.Join(dir, "shards"), visit))
	}
	return err
}

func (a *ashlarCluster) usedBytes(context.Context) (sum uint64, err error) {
	err = a.eachDataFile(func(path string) error {
		var stat unix.Stat_t
		err := unix.Stat(path, &stat)
		sum += uint64(stat.Blocks) * 512
		return err
	})
	return sum, err
}

// encode gives the pool a tier with the code 2+1, and waits until the tier holds all data.
func (a *ashlarCluster) encode(ctx context.Context, after time.Duration, dataBytes uint64) error {
	if err := a.exec(ctx, "tier", "set", "default", "--code", "2+1", "--force", "--after", after.String()); err != nil {
		return err
	}
	if err := a.exec(ctx, "tier", "flush", "default", "--wait"); err != nil {
		return fmt.Errorf("%w\n%s", err, a.Logs())
	}
	return a.awaitStatus(ctx, "all data is encoded", func(s report.Status) bool { return len(s.Tiers) == 1 && s.Tiers[0].ColdBytes >= dataBytes })
}

func (a *ashlarCluster) awaitStatus(ctx context.Context, description string, condition func(report.Status) bool) error {
	return harness.Await(ctx, description, func() bool {
		harness.Elapse(ctx, statusPause)
		status, err := a.Status(ctx)
		return err == nil && status.Leader != "" && condition(status)
	})
}

// loseServer kills a node other than the leader, and waits until the leader has noticed.
func (a *ashlarCluster) loseServer(ctx context.Context) error {
	if a.lost != nil {
		return nil
	}
	status, err := a.Status(ctx)
	if err != nil {
		return err
	}
	a.lost = a.Hosts[slices.IndexFunc(a.Hosts, func(h *harness.Host) bool { return h.Name != status.Leader })]
	a.lost.Node.Stop(syscall.SIGKILL)
	return a.awaitStatus(ctx, a.lost.Name+" is down", func(s report.Status) bool {
		return slices.ContainsFunc(s.Nodes, func(n report.NodeStatus) bool { return !n.Alive })
	})
}

func evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

func (a *ashlarCluster) connect(image string, fua bool) (args, env []string) {
	if fua {
		env = []string{"LD_PRELOAD=" + a.fuaLibrary}
	}
	return []string{"--ioengine=nbd", "--uri=nbd+unix:///" + image + "?socket=" + a.socket}, env
}

// stop also deletes the cluster, so that the next one finds empty disks.
func (a *ashlarCluster) stop() (err error) {
	a.nbd.Stop(syscall.SIGKILL)
	a.lan.Remove()
	for _, dir := range a.diskDirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return errors.Join(err, os.RemoveAll(a.Dir))
}
