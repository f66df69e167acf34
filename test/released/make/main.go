// Command make stores what a released commit makes, for test/released to open ever after:
//
//	go run ./test/released/make COMMIT
//
// It builds the ashlar of that commit from history, fills a small cluster with it, kills
// all of it while programs write, and packs the directories into
// test/released/testdata/COMMIT. Then the same binary opens a copy and lists its contents.
// For the commit [released.Latest], it also lists all commands in testdata/latest. It needs root.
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
		fmt.Fprintln(os.Stderr, "usage: go run ./test/released/make COMMIT")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := store(ctx, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "make:", err)
		os.Exit(1)
	}
}

func store(ctx context.Context, commit string) error {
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
		return harness.Isolate(ctx, commit).Run()
	}
	dir, err := os.MkdirTemp("", "ashlar-make-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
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

// pack stores a cluster's directories without what only its processes need. What is
// preallocated is zeros, which become holes.
func pack(ctx context.Context, dir, archive string) error {
	script := `set -euo pipefail
cd "$1"
find . -type f -size +64k -exec fallocate --dig-holes {} \;
tar --create --sparse --numeric-owner --sort=name --format=pax --pax-option=delete=atime,delete=ctime \
	--exclude='./n?/log' --exclude='./*.log' --exclude='*pid' --exclude='*.lock' . | xz -9e >"$2"`
	abs, err := filepath.Abs(archive)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "bash", "-c", script, "pack", dir, abs).CombinedOutput()
	if err != nil {
		return fmt.Errorf("packing: %w: %s", err, out)
	}
	return nil
}
