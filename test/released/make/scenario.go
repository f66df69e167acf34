package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/device"
	"github.com/ashlarfs/ashlar/test/released"
)

// scenarioCommit is release 0.15.0, the last one with the old chunk store.
const scenarioCommit = "8fa7ec65"

const (
	kib = 1 << 10
	mib = 1 << 20
)

// plan says how to make a scenario.
type plan struct {
	replicas    string
	volumeFlags string
	// mountPoint returns the directory of a node that gets a device of its own. It may be nil.
	mountPoint func(dir, node string) string
	// play brings the cluster into the state, and leaves it stopped.
	play func(context.Context, *scene) error
	// check fails unless the stored disks are in that state.
	check func(disks) error
}

var plans = map[released.Scenario]plan{
	released.Degraded:  {"2", "--chunk-size 256KiB", nil, playDegraded, checkDegraded},
	released.Merging:   {"3", "--chunk-size 256KiB --stripe-width 1", nil, playMerging, checkMerging},
	released.PowerLoss: {"2", "", nodeDir, playPowerLoss, checkPowerLoss},
	released.Full:      {"3", "", released.DiskDir, playFull, checkFull},
	released.Overfull:  {"3", "", released.DiskDir, playOverfull, checkFull},
}

func nodeDir(dir, node string) string { return filepath.Join(dir, node) }

// The devices of the nodes.
const (
	fileSystem = "ext4"
	deviceSize = 192 * mib
)

// scene is the cluster of a scenario that is being made.
type scene struct {
	*harness.Cluster
	*recorder
	mount   *harness.Mount
	devices map[string]*device.Device // by node
	spaces  map[string]released.Space // by node, if the disks are full
}

func storeScenario(ctx context.Context, binary, dir string, name released.Scenario, p plan) (err error) {
	// Killed nodes leave their shared memory behind.
	if err := syscall.Mount("shm", "/dev/shm", "tmpfs", 0, ""); err != nil {
		return err
	}
	s := &scene{devices: map[string]*device.Device{}}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx, binary, dir, p); err != nil {
		return err
	}
	if err := p.play(ctx, s); err != nil {
		return fmt.Errorf("%w\n%s", err, s.Logs())
	}
	archive := filepath.Join(dir, released.ArchiveFile)
	if err := pack(ctx, s.Dir, archive); err != nil {
		return err
	}
	again := filepath.Join(dir, "again")
	if err := released.Unpack(ctx, archive, again); err != nil {
		return err
	}
	stored, err := readDisks(filepath.Join(again, "cluster"))
	if err == nil {
		err = p.check(stored)
	}
	if err != nil {
		return fmt.Errorf("the disks are not in the state %s: %w", name, err)
	}
	return s.save(ctx, archive, filepath.Join("test/released", name.Dir()))
}

func (s *scene) start(ctx context.Context, binary, dir string, p plan) (err error) {
	cluster := filepath.Join(dir, "cluster")
	for _, node := range released.ScenarioNodes {
		if p.mountPoint == nil {
			break
		}
		d, err := device.New(filepath.Join(dir, "device-"+node), device.Options{FileSystem: fileSystem, Size: deviceSize, Target: p.mountPoint(cluster, node)})
		if err != nil {
			return err
		}
		s.devices[node] = d
	}
	if s.Cluster, err = harness.Start(ctx, binary, cluster, "--base-port", "9500", "--replicas", p.replicas); err != nil {
		return err
	}
	const volume = released.ScenarioVolume
	if err := s.commands(ctx, "volume create "+volume+" "+p.volumeFlags, "trash set "+volume+" --keep off --force"); err != nil {
		return err
	}
	if s.mount, err = s.Mount(ctx, volume, filepath.Join(dir, "mnt")); err != nil {
		return err
	}
	s.recorder = &recorder{ctx: ctx, cluster: s.Cluster, mountDir: s.mount.Dir}
	return nil
}

func (s *scene) close() (err error) {
	s.killMount()
	s.Stop()
	for _, d := range s.devices {
		err = errors.Join(err, d.Close())
	}
	return err
}

func (s *scene) save(ctx context.Context, archive, out string) error {
	err := errors.Join(os.RemoveAll(out), os.MkdirAll(out, 0o755), harness.Exec(ctx, "cp", archive, out),
		os.WriteFile(filepath.Join(out, released.HistoryFile), s.history.Encode(), 0o644))
	if err != nil || s.spaces == nil {
		return err
	}
	text, err := json.MarshalIndent(s.spaces, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, released.SpaceFile), append(text, '\n'), 0o644)
}

// commands runs ashlar commands, whose words are separated by spaces.
func (s *scene) commands(ctx context.Context, lines ...string) error {
	for _, l := range lines {
		if _, err := s.Run(ctx, strings.Fields(l)...); err != nil {
			return err
		}
	}
	return nil
}

// await waits until the cluster's status meets a condition.
func (s *scene) await(ctx context.Context, description string, condition func(report.Status) bool) error {
	return harness.Await(ctx, description, func() bool {
		status, err := s.Status(ctx)
		return err == nil && status.Leader != "" && condition(status)
	})
}

// reclaimed reports whether all deletions and merges have finished.
func reclaimed(status report.Status) bool { return status.Deleting+status.Merging == 0 }

// signal sends a signal to nodes. It starts no process, so it also works while the mount hangs.
func (s *scene) signal(sig syscall.Signal, nodes ...string) (err error) {
	for _, node := range nodes {
		err = errors.Join(err, send(filepath.Join(s.Dir, node, "pid"), sig))
	}
	return err
}

// stopCleanly unmounts the volume, and stops the nodes as an upgrade does.
func (s *scene) stopCleanly() error {
	s.mount.Unmount()
	s.Stop()
	return s.Supervisor.Failure()
}

func (s *scene) killMount() {
	if s.mount != nil {
		s.mount.Stop(syscall.SIGKILL)
		s.mount.Unmount()
	}
}
