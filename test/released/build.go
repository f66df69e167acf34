// Package released keeps what is released usable. It has, of each released commit that
// changed something stored or said, the directories of a small cluster, its messages, its
// Go API and its commands in testdata, and tests that the present code still takes them.
//
// Binary builds the ashlar of such a commit from this repository's history. test/released/make
// makes testdata with it. Nothing here runs in a product.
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

// First is the first released commit.
const First = "e0b5218"

// FirstWithTLS is the last commit of 0.4.0. Older releases cannot connect to a node.
const FirstWithTLS = "97ecdbb2"

// Previous is the last commit of 0.11.0, the last release without `ashlar upgrade finish`.
const Previous = "a557b39b"

// Binary returns the ashlar of a commit. It is built once for all runs, and kept in
// ASHLAR_CACHE, otherwise ~/.cache/ashlar.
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
		return fmt.Errorf("the source of %s comes from the repository's history, and this is no checkout of git: %w", commit, err)
	}
	root := strings.TrimSpace(string(top))
	if err := run(ctx, root, "git", git("cat-file", "-e", commit+"^{commit}")...); err != nil {
		return fmt.Errorf("the released commit %s is not in this checkout; get the whole history with `git fetch --unshallow`: %w", commit, err)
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
