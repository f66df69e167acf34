package released

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// Scenario names a stored cluster of release 0.15.0 that is not at rest. It has the nodes [ScenarioNodes],
// each with one disk, and its files are in [ScenarioVolume].
type Scenario string

// The scenarios. docs/internals/testing.md describes them.
const (
	Degraded  Scenario = "degraded"
	Merging   Scenario = "merging"
	PowerLoss Scenario = "power-loss"
	Full      Scenario = "full"
	Overfull  Scenario = "overfull"
)

// Scenarios lists all scenarios.
var Scenarios = []Scenario{Degraded, Merging, PowerLoss, Full, Overfull}

// ScenarioNodes are the nodes of each scenario.
var ScenarioNodes = []string{"n1", "n2", "n3"}

// AbsentNode has missed the changes of [Degraded]. It is the last of the nodes.
const AbsentNode = "n3"

// ScenarioVolume is the volume that a scenario's [History] has changed.
const ScenarioVolume = "data"

// Filler begins the names of the files that fill the disks of [Full] and [Overfull].
const Filler = "filler-"

// The files of a scenario.
const (
	ArchiveFile = "cluster.tar.xz"
	HistoryFile = "history.jsonl"
	// SpaceFile has the [Space] of each node. Only the scenarios with full disks have it.
	SpaceFile = "space.json"
)

//go:embed testdata/scenarios
var scenarioFiles embed.FS

// Dir returns the directory of the scenario's files, relative to this package.
func (s Scenario) Dir() string { return path.Join("testdata/scenarios", string(s)) }

// DiskDir returns the directory of a node's disk in a cluster's directory.
func DiskDir(dir, node string) string { return filepath.Join(dir, node, "disk") }

// Unpack writes the cluster to dir, where [DiskDir] finds its disks. It needs no root, and does not limit the free space.
func (s Scenario) Unpack(ctx context.Context, dir string) error {
	archive, err := scenarioFiles.ReadFile(path.Join(s.Dir(), ArchiveFile))
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "tar", "--extract", "--xz", "--no-same-owner", "--directory", dir)
	cmd.Stdin = bytes.NewReader(archive)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot unpack the scenario %s: %w: %s", s, err, out)
	}
	return nil
}

// Restore is Unpack, but puts each full disk on a file system that is as large and as full as the
// original one. These need root, and are unmounted when the test ends.
func (s Scenario) Restore(t testing.TB, dir string) {
	t.Helper()
	spaces, err := s.Spaces()
	if err != nil {
		t.Fatal(err)
	}
	for node, space := range spaces {
		d, err := device.New(t.TempDir(), device.Options{FileSystem: space.FileSystem, Size: space.Size, Target: DiskDir(dir, node)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	if err := s.Unpack(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	for node, space := range spaces {
		if err := LeaveFree(DiskDir(dir, node), space.Free); err != nil {
			t.Fatal(err)
		}
	}
}

// History returns the operations that made the scenario's files.
func (s Scenario) History() (History, error) {
	text, err := scenarioFiles.ReadFile(path.Join(s.Dir(), HistoryFile))
	if err != nil {
		return nil, err
	}
	return parseHistory(text)
}

// Space describes the file system of a full disk.
type Space struct {
	FileSystem string `json:"file_system"`
	Size       int64  `json:"bytes_device"`
	Free       int64  `json:"bytes_free"` // including the disk's reserve
}

// Spaces returns the file system of each node, or none if the scenario's disks are not full.
func (s Scenario) Spaces() (spaces map[string]Space, _ error) {
	text, err := scenarioFiles.ReadFile(path.Join(s.Dir(), SpaceFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &spaces)
	}
	return spaces, err
}

// Ballast is the file with which [LeaveFree] takes space. No archive has it.
const Ballast = "ballast"

// LeaveFree fills the file system at dir until it has at most a number of free bytes.
func LeaveFree(dir string, want int64) error {
	f, err := os.Create(filepath.Join(dir, Ballast))
	if err != nil {
		return err
	}
	defer f.Close()
	free, err := FreeSpace(dir)
	if err != nil || free <= want {
		return err
	}
	// The file's own metadata may take the last blocks.
	if err := unix.Fallocate(int(f.Fd()), 0, 0, free-want); err != nil && !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("cannot fill %s: %w", dir, err)
	}
	if free, err = FreeSpace(dir); err == nil && free > want {
		err = fmt.Errorf("cannot fill %s: %d bytes are still free, want %d", dir, free, want)
	}
	return err
}

// FreeSpace syncs the file system at dir, and returns its free bytes.
func FreeSpace(dir string) (int64, error) {
	f, err := os.Open(dir)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var st unix.Statfs_t
	err = errors.Join(unix.Syncfs(int(f.Fd())), unix.Fstatfs(int(f.Fd()), &st))
	return int64(st.Bavail) * int64(st.Bsize), err
}
