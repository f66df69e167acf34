package attach

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// The order of the units matters only at shutdown: first the guests stop, then the servers, and then the
// node and the network. At other times a job must not wait for that order. A guest's unit waits for the
// commands that it runs, and the start of a node has no time limit.
const (
	// unordered makes a job of systemctl run at once.
	unordered = "--job-mode=ignore-dependencies"
	// orderUnit stands between the servers and the node. It never has a pending start, so it does not delay
	// the restart of a crashed server, which is an ordered job.
	orderUnit = "ashlar-attachments.service"
)

// serverProperties configure the transient unit of a server.
var serverProperties = []string{
	"Restart=on-failure", "RestartSec=500ms", "StartLimitIntervalSec=0", "TimeoutStopSec=" + stopTimeout.String(),
	"Before=libvirt-guests.service pve-guests.service pve-ha-lrm.service", "After=" + orderUnit,
	"OOMScoreAdjust=-900", "NoNewPrivileges=yes",
}

// orderProperties configure orderUnit.
var orderProperties = []string{"Type=oneshot", "RemainAfterExit=yes", "After=network.target ashlar.service"}

func (s slot) unit() string { return "ashlar-attach-" + s.name() + ".service" }

func (s slot) restartUnit(ctx context.Context, want *spec, command []string) error {
	if err := runUnit(ctx, "start", orderUnit, "Shutdown order of Ashlar images", orderProperties, "/bin/true"); err != nil {
		return err
	}
	if err := runUnit(ctx, "restart", s.unit(), "Ashlar image "+want.Image, serverProperties, command...); err != nil {
		return err
	}
	return s.awaitReady(ctx, want)
}

// runUnit starts or restarts a transient unit. It creates the unit if necessary, because such a unit
// exists only until it stops.
func runUnit(ctx context.Context, verb, unit, description string, properties []string, command ...string) error {
	if run(ctx, "systemctl", unordered, verb, unit) == nil {
		return nil
	}
	// systemd-run queues an ordered job, which the second command releases.
	args := []string{"--quiet", "--collect", "--no-block", "--unit=" + unit, "--description=" + description}
	for _, p := range properties {
		args = append(args, "--property="+p)
	}
	createErr := run(ctx, "systemd-run", append(args, command...)...) // fails if another command was faster
	if err := run(ctx, "systemctl", unordered, "start", unit); err != nil {
		return errors.Join(createErr, err)
	}
	return nil
}

func (s slot) stopUnit(ctx context.Context) error {
	const notLoaded = 5 // an exit status of systemctl
	err := run(ctx, "systemctl", unordered, "stop", s.unit())
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == notLoaded {
		return nil
	}
	return err
}

func run(ctx context.Context, program string, args ...string) error {
	path, err := exec.LookPath(program)
	if err != nil { // hypervisors call their hooks with an almost empty environment
		path = "/usr/bin/" + program
	}
	if output, err := exec.CommandContext(ctx, path, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s failed: %w: %s", program, err, bytes.TrimSpace(output))
	}
	return nil
}
