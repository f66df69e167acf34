package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

const (
	// kernelTime is how long the kernel may take to show a change, such as a new disk.
	kernelTime   = 30 * time.Second
	pollInterval = 100 * time.Millisecond
)

// poll reports whether a condition becomes true within kernelTime.
func poll(condition func() bool) bool { return pollFor(kernelTime, condition) }

func pollFor(limit time.Duration, condition func() bool) bool {
	for deadline := time.After(limit); !condition(); {
		select {
		case <-deadline:
			return false
		case <-time.After(pollInterval):
		}
	}
	return true
}

// run returns the standard output of a program. An error omits the arguments, which may hold a secret.
func run(ctx context.Context, command ...string) (string, error) {
	var stderr strings.Builder
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s failed: %w: %s", command[0], err, strings.Join(strings.Fields(stderr.String()+string(out)), " "))
	}
	return strings.TrimSpace(string(out)), nil
}

// exitedWith reports whether an error of run is the given exit status.
func exitedWith(err error, status int) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == status
}

// attribute returns the value of a sysfs attribute, or "" if its object is gone.
func attribute(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSpace(string(b))
}
