package attach

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// ServeCommand is the hidden subcommand of `ashlar image` that calls Host.Serve with its argument.
const ServeCommand = "serve-attachment"

const (
	startTimeout = 20 * time.Second
	// stopTimeout is how long a server may take to finish its requests and sync, before it is killed.
	stopTimeout = 30 * time.Second
	// greetingSize is the length of the first message of an NBD server.
	greetingSize = 18
)

// restart stops any running server, starts a new one, and waits until it is ready.
func (s slot) restart(ctx context.Context, want *spec) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	command := []string{program, "image", ServeCommand, s.name()}
	if s.systemd {
		return s.restartUnit(ctx, want, command)
	}
	if err := s.stop(ctx); err != nil {
		return err
	}
	return s.startProcess(ctx, want, command)
}

func (s slot) startProcess(ctx context.Context, want *spec, command []string) error {
	log, err := os.OpenFile(s.path(logFile), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	from, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = "/", append(os.Environ(), EnvDir+"="+s.dir), log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	ctx, exited := context.WithCancelCause(ctx)
	go func() { exited(cmd.Wait()) }()
	err = s.awaitReady(ctx, want)
	if errors.As(context.Cause(ctx), new(*exec.ExitError)) {
		output, _ := io.ReadAll(io.NewSectionReader(log, from, 4096))
		return fmt.Errorf("cannot start the NBD server of %s: %s", want.Image, bytes.TrimSpace(bytes.TrimPrefix(output, []byte("ashlar: "))))
	}
	return err
}

// awaitReady waits for the NBD greeting, which the server sends once it has a session.
func (s slot) awaitReady(ctx context.Context, want *spec) error {
	if poll(ctx, startTimeout, func() bool { return s.greets(ctx, want.Socket) }) {
		return nil
	}
	err := fmt.Errorf("the NBD server of %s does not respond at %s", want.Image, want.Socket)
	if s.systemd {
		return cmderr.Hintf(err, "read `journalctl -u %s`", s.unit())
	}
	return cmderr.Hintf(err, "check `ashlar status`; if the server hangs, run `ashlar image reattach`")
}

func (s slot) greets(ctx context.Context, socket string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return false
	}
	defer c.Close()
	peer, err := peerPID(c)
	if server, _ := s.serverPID(); err != nil || peer != server { // another program has the socket
		return false
	}
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, err = io.ReadFull(c, make([]byte, greetingSize))
	return err == nil
}

// stop returns when no server runs.
func (s slot) stop(ctx context.Context) error {
	if s.systemd {
		if err := s.stopUnit(ctx); err != nil {
			return err
		}
	}
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		pid, err := s.serverPID()
		if err != nil || pid == 0 {
			return err
		}
		if err := syscall.Kill(pid, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("cannot stop the NBD server, process %d: %w", pid, err)
		}
		if poll(ctx, stopTimeout, func() bool { pid, err = s.serverPID(); return pid == 0 }) || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return errors.New("the NBD server does not exit, although it was killed")
}
