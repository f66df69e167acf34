package address

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// Directories with programs of the administrator, beside the configuration of the node.
const (
	// checksDir has those that tell whether this machine serves as it should.
	checksDir = "checks.d"
	// hooksDir has those that are told, in order of their names, of addresses that come and go.
	hooksDir = "address.d"
)

const (
	// programMax is how long a program may take.
	programMax = 5 * time.Second
	// routeMax is how long one may take to bring an address here that is routed: clouds are slow.
	routeMax = time.Minute
	// lineMax is how many bytes are passed on of why a program, or a check, has failed.
	lineMax = 200
	// headMax is how many bytes are kept of what a program says.
	headMax = 4 << 10
)

// programs lists the programs of a directory, in order. One that others may change is an
// error: it would run as this process does.
func programs(dir string) ([]string, error) {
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
		errs = append(errs, guarded(dir))
	}
	for _, e := range all {
		name := filepath.Join(dir, e.Name())
		info, err := os.Lstat(name)
		if err == nil && (info.IsDir() || info.Mode()&0o111 == 0 || strings.HasPrefix(e.Name(), ".")) {
			continue
		}
		if err = errors.Join(err, guarded(name)); err == nil {
			out = append(out, name)
		}
		errs = append(errs, err)
	}
	return out, errors.Join(errs...)
}

// guarded refuses what others than this user may change. Where a symbolic link leads to they
// may.
func guarded(name string) error {
	info, err := os.Lstat(name)
	if err != nil {
		return err
	}
	if info.Mode()&os.ModeSymlink != 0 {
		return fmt.Errorf("%s is not run: it is a symbolic link", name)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if info.Mode().Perm()&0o022 != 0 || ok && int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("%s is not run: others may change it", name)
	}
	return nil
}

// head is the beginning of what a program says.
type head []byte

// Write implements io.Writer.
func (h *head) Write(b []byte) (int, error) {
	*h = append(*h, b[:min(len(b), headMax-len(*h))]...)
	return len(b), nil
}

// runProgram runs a program and returns what it said if it fails. One that leaves others running
// does not.
func runProgram(ctx context.Context, limit time.Duration, name string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	var out head
	c.Stdout, c.Stderr, c.Dir, c.WaitDelay = &out, &out, "/", time.Second
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) } // with what it started
	err := c.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%s: %w: %s", filepath.Base(name), err, ashlar.Escaped(line[:min(len(line), lineMax)]))
}

// hook tells the administrator's programs that an address is to be taken, or was released.
// One that fails is the last that is told.
func (s *Service) hook(ctx context.Context, what string, a *client.Address, more ...string) error {
	args := append([]string{what, a.Net.String(), a.Interface, s.conf.Name}, more...)
	limit := programMax
	if a.Routed && what == "take" {
		limit = routeMax
	}
	all, err := programs(s.hooks)
	for _, name := range all {
		if err == nil {
			err = runProgram(ctx, limit, name, args...)
		}
	}
	return err
}
