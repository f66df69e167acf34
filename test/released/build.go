// Package released tests the present code against earlier releases.
//
// The directory testdata has a small cluster of each commit that changed a stored format. Every one
// must open completely. The command test/released/make stores such a cluster.
//
// Only the programs of the latest release must keep working: its running clients, its commands,
// and the programs on the SDK's page. [Binary] builds that release from the repository's history.
package released

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness/cache"
)

// Latest is the last commit of the latest release, 0.15.0.
const Latest = "8fa7ec65"

// ErrNoHistory means that the source tree is not a git checkout, or lacks a commit.
var ErrNoHistory = errors.New("the repository's history is missing")

// Binary returns the path of a commit's ashlar binary. It builds the binary on first use, and keeps
// it in ASHLAR_CACHE or ~/.cache/ashlar.
func Binary(ctx context.Context, commit string) (string, error) {
	kept, err := cache.Dir()
	if err != nil {
		return "", err
	}
	file := filepath.Join(kept, "released-"+commit)
	lock, err := os.OpenFile(file+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return "", err
	}
	defer lock.Close() // which unlocks it
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	dir, err := os.MkdirTemp("", "ashlar-released-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	if err := Source(ctx, commit, dir); err != nil {
		return "", err
	}
	if err := run(ctx, dir, "go", "build", "-o", file+".tmp", "./cmd/ashlar"); err != nil {
		return "", err
	}
	return file, os.Rename(file+".tmp", file)
}

// Source writes the files of a commit to dir.
func Source(ctx context.Context, commit, dir string) error {
	// A checkout may be another user's: tests run as root.
	git := func(args ...string) []string { return append([]string{"-c", "safe.directory=*"}, args...) }
	top, err := exec.CommandContext(ctx, "git", git("rev-parse", "--show-toplevel")...).Output()
	if err != nil {
		return fmt.Errorf("cannot get commit %s: %w; use a git checkout: %w", commit, ErrNoHistory, err)
	}
	root := strings.TrimSpace(string(top))
	if err := run(ctx, root, "git", git("cat-file", "-e", commit+"^{commit}")...); err != nil {
		return fmt.Errorf("cannot get commit %s: %w; run `git fetch --unshallow`: %w", commit, ErrNoHistory, err)
	}
	archive := filepath.Join(dir, "source.tar")
	if err := run(ctx, root, "git", git("archive", "-o", archive, commit)...); err != nil {
		return err
	}
	return errors.Join(run(ctx, dir, "tar", "-xf", archive), os.Remove(archive))
}

// run runs a command in a directory; what it says is part of its error.
func run(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(said.Bytes()))
	}
	return nil
}
