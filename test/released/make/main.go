// Command make stores what a released commit makes, for test/released to open ever after:
//
//	go run ./test/released/make COMMIT
//
// It builds the ashlar of that commit from history, fills a small cluster with it, kills
// all of it while programs write, and packs the directories into
// test/released/testdata/COMMIT. Then the same binary opens a copy and lists its contents.
// For the commit [released.Latest], it also lists all commands in testdata/latest.
//
//	go run ./test/released/make SCENARIO
//
// stores a [released.Scenario] instead, and fails unless its disks are in the intended state.
// Both forms need root.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/released/make COMMIT|SCENARIO")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "make:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, name string) error {
	commit := name
	plan, isScenario := plans[released.Scenario(name)]
	if isScenario {
		commit = scenarioCommit
	}
	binary, err := released.Binary(ctx, commit)
	if err != nil {
		return err
	}
	// The ports of the stored cluster are fixed, so it needs its own network.
	inside, err := harness.Isolated()
	if err != nil {
		return err
	}
	if !inside {
		return harness.Isolate(ctx, name).Run()
	}
	dir, err := os.MkdirTemp("", "ashlar-make-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if isScenario {
		return storeScenario(ctx, binary, dir, released.Scenario(name), plan)
	}
	return storeCommit(ctx, binary, dir, commit)
}

func storeCommit(ctx context.Context, binary, dir, commit string) error {
	commands, err := released.Commands(ctx, binary)
	if err != nil {
		return err
	}
	if commit == released.Latest {
		if err := os.WriteFile("test/released/testdata/latest/commands.txt", []byte(strings.Join(commands, "\n")+"\n"), 0o644); err != nil {
			return err
		}
	}
	acked, err := fill(ctx, binary, dir, commands)
	if err != nil {
		return err
	}
	out := filepath.Join("test/released/testdata", commit)
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(out, "acknowledged.txt"), acked, 0o644); err != nil {
		return err
	}
	archive := filepath.Join(out, "cluster.tar.xz")
	if err := pack(ctx, filepath.Join(dir, "cluster"), archive); err != nil {
		return err
	}
	again := filepath.Join(dir, "again")
	if err := released.Unpack(ctx, archive, again); err != nil {
		return err
	}
	list, err := released.List(ctx, binary, again)
	if err != nil {
		return err
	}
	var features strings.Builder
	for _, f := range released.Features {
		if slices.Contains(commands, f) {
			fmt.Fprintln(&features, f)
		}
	}
	return errors.Join(os.WriteFile(filepath.Join(out, "list.txt"), []byte(list), 0o644),
		os.WriteFile(filepath.Join(out, "features.txt"), []byte(features.String()), 0o644))
}

// pack stores a cluster's directories without the files that only its processes need. Zeros in the
// masters' files become holes. The files of disks keep their blocks, so that they take the same space.
func pack(ctx context.Context, dir, archive string) error {
	script := `set -euo pipefail
cd "$1"
find n?/data -type f -size +64k -exec fallocate --dig-holes {} \;
tar --create --sparse --numeric-owner --sort=name --format=pax --pax-option=delete=atime,delete=ctime \
	--no-wildcards-match-slash --exclude='./n?/log' --exclude='./*.log' --exclude='*pid' --exclude='*.lock' --exclude="$3" . | xz -9e >"$2"`
	abs, err := filepath.Abs(archive)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "bash", "-c", script, "pack", dir, abs, released.Ballast).CombinedOutput()
	if err != nil {
		return fmt.Errorf("packing: %w: %s", err, out)
	}
	return nil
}
