package figures

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// NoPrevious is the value of -before that turns the comparison off.
const NoPrevious = "none"

// BeforeFlag defines the flag -before, whose value PreviousBinary takes.
func BeforeFlag(before *string) {
	flag.StringVar(before, "before", "", "the ashlar binary or git revision to compare with, or "+NoPrevious+". A regression fails the run (default: the previous commit)")
}

// PreviousBinary returns the absolute path of the binary that the flag -before selects, or "" for
// NoPrevious. It builds a git revision in the directory bin of the repository, unless an earlier run
// did. The default revision is HEAD if tracked files have changes, and otherwise the parent of HEAD.
func PreviousBinary(ctx context.Context, before string) (string, error) {
	if before == NoPrevious {
		return "", nil
	}
	if info, err := os.Stat(before); err == nil && info.Mode().IsRegular() {
		return filepath.Abs(before)
	}
	binary, err := buildRevision(ctx, before)
	if err != nil {
		return "", fmt.Errorf("cannot build the version to compare with: %w. Pass -before with a binary, a git revision or %s", err, NoPrevious)
	}
	return binary, nil
}

func buildRevision(ctx context.Context, revision string) (string, error) {
	root, err := output(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return "", err
	}
	if revision == "" {
		changes, err := output(ctx, root, "git", "status", "--porcelain", "--untracked-files=no")
		if err != nil {
			return "", err
		}
		if revision = "HEAD"; changes == "" {
			revision = "HEAD^"
		}
	}
	commit, err := output(ctx, root, "git", "rev-parse", "--verify", "--short=12", "--end-of-options", revision+"^{commit}")
	if err != nil {
		return "", err
	}
	binary := filepath.Join(root, "bin", "ashlar-"+commit)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	fmt.Fprintf(os.Stderr, "Building commit %s to compare with.\n", commit)
	source, err := os.MkdirTemp("", "ashlar-previous-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	archive := filepath.Join(source, "source.tar")
	if _, err := output(ctx, root, "git", "archive", "--output", archive, commit); err != nil {
		return "", err
	}
	if _, err := output(ctx, source, "tar", "xf", archive); err != nil {
		return "", err
	}
	if _, err := output(ctx, source, "go", "build", "-trimpath", "-buildvcs=false", "-o", binary+".new", "./cmd/ashlar"); err != nil {
		return "", err
	}
	return binary, os.Rename(binary+".new", binary)
}

// output runs a program in a directory and returns its standard output without surrounding space.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0") // as in `make build`
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s failed: %w: %s", program, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(bytes.TrimSpace(out)), nil
}
