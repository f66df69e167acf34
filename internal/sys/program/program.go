// Package program runs programs that the owner of a node's machine has put beside its configuration.
package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

const (
	// LineMax is how many bytes are passed on of why a program, or a check, has failed.
	LineMax = 200
	// headMax is how many bytes are kept of what a program says.
	headMax = 4 << 10
)

// List lists the programs of a directory, in order. One that others may change is an
// error: it would run as this process does.
func List(dir string) ([]string, error) {
	if dir == "" {
		return nil, nil
	}
	all, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	var out []string
	errs := []error{err}
	if err == nil {
		errs = append(errs, Guarded(dir))
	}
	for _, e := range all {
		name := filepath.Join(dir, e.Name())
		info, err := os.Lstat(name)
		if err == nil && (info.IsDir() || info.Mode()&0o111 == 0 || strings.HasPrefix(e.Name(), ".")) {
			continue
		}
		if err = errors.Join(err, Guarded(name)); err == nil {
			out = append(out, name)
		}
		errs = append(errs, err)
	}
	return out, errors.Join(errs...)
}

// Guarded refuses what others than this user may change. Where a symbolic link leads to they
// may.
func Guarded(name string) error {
	info, err := os.Lstat(name)
	if err != nil {
		return err
	}
	if info.Mode()&os.ModeSymlink != 0 {
		return fmt.Errorf("refusing to run %s because it is a symbolic link", name)
	}
	if info.Mode().Perm()&0o022 != 0 || !owned(info) {
		return fmt.Errorf("refusing to run %s because other users can modify it; check its owner and run `chmod go-w` on it", name)
	}
	return nil
}

// head is the beginning of what a program says.
type head []byte

func (h *head) Write(b []byte) (int, error) {
	*h = append(*h, b[:min(len(b), headMax-len(*h))]...)
	return len(b), nil
}

// Run runs a program and returns what it said if it fails. One that leaves others running
// does not.
func Run(ctx context.Context, limit time.Duration, input []byte, name string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	if input != nil {
		c.Stdin = bytes.NewReader(input)
	}
	var out head
	c.Stdout, c.Stderr, c.Dir, c.WaitDelay = &out, &out, "/", time.Second
	killGroupOnCancel(c)
	err := c.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%s: %w: %s", filepath.Base(name), err, ashlar.Escaped(line[:min(len(line), LineMax)]))
}
