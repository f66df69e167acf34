package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// making is a cluster that is being filled.
type making struct {
	*released.Cluster
	dir     string
	offered []string // see [released.Commands]
}

// has reports whether the release has a command or a flag.
func (c *making) has(command string) bool { return slices.Contains(c.offered, command) }

// forced returns a command line with --force, if the release has that flag.
func (c *making) forced(command, arguments string) string {
	if c.has(command + " --force") {
		command += " --force"
	}
	return command + " " + arguments
}

// commands runs ashlar commands, words separated by spaces.
func (c *making) commands(ctx context.Context, lines ...string) error {
	for _, l := range lines {
		if _, err := c.Run(ctx, strings.Fields(l)...); err != nil {
			return err
		}
	}
	return nil
}

// restart stops the cluster and its mount, and starts them again.
func (c *making) restart(ctx context.Context, binary string) error {
	c.Stop()
	up, err := released.Open(ctx, binary, c.dir)
	if err == nil {
		c.Cluster = up
	}
	return err
}

// addedDisk adds a disk to a running node, if the release can.
func (c *making) addedDisk(ctx context.Context) error {
	if !c.has("disk add") {
		return nil
	}
	return c.AddDisk(ctx)
}

// fill makes a cluster in dir and kills it while it is written to. It returns how far
// the file that was being written was acknowledged.
func fill(ctx context.Context, binary, dir string, offered []string) ([]byte, error) {
	up, err := released.Open(ctx, binary, dir, "--base-port", "9500", "--portal", "127.0.0.1:3260", "--portal", "127.0.0.2:3260")
	if err != nil {
		return nil, err
	}
	c := &making{up, dir, offered}
	defer func() { c.Stop() }()
	tree := filepath.Join(c.MountDir, "tree")
	// The fourth master is sent a checkpoint: so there are tables in two stores.
	if err := c.commands(ctx, "dev add --master --dir "+c.Dir, "status --wait"); err != nil {
		return nil, err
	}
	if err := c.addedDisk(ctx); err != nil {
		return nil, err
	}
	if err := errors.Join(os.Mkdir(tree, 0o755), files(tree)); err != nil {
		return nil, err
	}
	if err := c.volumes(ctx); err != nil {
		return nil, err
	}
	if err := c.images(ctx); err != nil {
		return nil, err
	}
	if err := c.rotation(ctx, binary); err != nil {
		return nil, err
	}
	if err := c.services(ctx); err != nil {
		return nil, err
	}
	if err := c.buckets(ctx); err != nil {
		return nil, err
	}
	if err := c.undo(ctx); err != nil {
		return nil, err
	}
	if err := c.backupJob(ctx); err != nil {
		return nil, err
	}
	if err := c.limits(ctx); err != nil {
		return nil, err
	}
	if err := c.provisioning(ctx); err != nil {
		return nil, err
	}
	if err := c.tier(ctx); err != nil {
		return nil, err
	}
	if err := c.backups(ctx); err != nil {
		return nil, err
	}
	if err := c.recoveryKey(ctx); err != nil {
		return nil, err
	}
	if err := c.siteBackup(ctx); err != nil { // it exports the configuration, so it comes last
		return nil, err
	}
	if err := c.restart(ctx, binary); err != nil {
		return nil, err
	}
	if err := cmp.Or(change(c.MountDir), c.write(ctx, 200)); err != nil {
		return nil, err
	}
	return c.die(ctx)
}

// die holds locks, writes a file in eight places at once and kills everything.
func (c *making) die(ctx context.Context) ([]byte, error) {
	cmd := c.Command(ctx, "lock", "hold", "stored")
	if _, err := cmd.StdinPipe(); err != nil {
		return nil, err
	}
	hold, err := harness.StartProcess(cmd, filepath.Join(c.dir, "hold.log"))
	if err != nil {
		return nil, err
	}
	defer hold.Stop(syscall.SIGKILL)
	if err := harness.Await(ctx, "the lock is held", func() bool {
		out, err := c.Run(ctx, "lock", "list", "stored")
		return err == nil && strings.Contains(out, "held")
	}); err != nil {
		return nil, err
	}
	if c.HasKeys() {
		tenant, err := c.tenant(ctx)
		if err != nil {
			return nil, err
		}
		defer tenant.Abandon()
	}
	var acked [released.Writers]atomic.Int64
	var writers sync.WaitGroup
	for i := range acked {
		writers.Go(func() {
			f, err := os.Create(filepath.Join(c.MountDir, released.InFlight+strconv.Itoa(i)))
			for round := 1; err == nil; round++ {
				if _, err = f.WriteAt(released.Round(i, round), 0); err == nil {
					err = f.Sync()
				}
				if err == nil {
					acked[i].Store(int64(round))
				}
			}
		})
	}
	if err := c.stall(ctx, &acked); err != nil {
		return nil, err
	}
	for _, file := range []string{"n1/pid", "n2/pid", "n3/pid", "n4/pid", "mount.pid"} {
		if err := send(filepath.Join(c.Dir, file), syscall.SIGKILL); err != nil {
			return nil, err
		}
	}
	c.Stop()
	writers.Wait()
	var out bytes.Buffer
	for i := range acked {
		fmt.Fprintf(&out, "writer %d round %d\n", i, acked[i].Load())
	}
	return out.Bytes(), nil
}

// stall stops a node from running, until some writers wait for it and others went on: what
// those have written is at one member of a group and not at another.
func (c *making) stall(ctx context.Context, acked *[released.Writers]atomic.Int64) error {
	begun := func() bool {
		for i := range acked {
			if acked[i].Load() < 9 {
				return false
			}
		}
		return true
	}
	if err := harness.Await(ctx, "every file is written", begun); err != nil {
		return err
	}
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	node := "n2"
	if status.Leader == node { // every writer would wait for the election
		node = "n3"
	}
	if err := send(filepath.Join(c.Dir, node, "pid"), syscall.SIGSTOP); err != nil {
		return err
	}
	var before [released.Writers]int64
	return harness.Poll(ctx, 3*time.Second, func() error {
		waits, goes := 0, 0
		for i := range acked {
			now := acked[i].Load()
			if now == before[i] {
				waits++
			} else {
				goes++
			}
			before[i] = now
		}
		if waits == 0 || goes == 0 {
			return fmt.Errorf("%d writers wait for the paused node and %d continue; want some of each", waits, goes)
		}
		return nil
	})
}

// send sends a signal to the process that a file of `ashlar dev` names.
func send(file string, sig syscall.Signal) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var p struct{ PID int }
	if err := json.Unmarshal(b, &p); err != nil {
		return err
	}
	return syscall.Kill(p.PID, sig)
}
