package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness/devup"
	"github.com/ashlarfs/ashlar/test/released"
)

// making is a cluster that is being filled.
type making struct {
	*released.Cluster
	dir string
}

// commands runs ashlar commands, words separated by spaces.
func (c *making) commands(ctx context.Context, lines ...string) error {
	for _, l := range lines {
		if _, err := c.Ashlar(ctx, strings.Fields(l)...); err != nil {
			return err
		}
	}
	return nil
}

// fill makes a cluster in dir and kills it while it is written to. It returns how far
// the file that was being written was acknowledged.
func fill(ctx context.Context, binary, dir string) ([]byte, error) {
	up, err := released.Open(ctx, binary, dir, "--base-port", "9500", "--portal", "127.0.0.1:3260", "--portal", "127.0.0.2:3260")
	if err != nil {
		return nil, err
	}
	c := &making{up, dir}
	defer func() { c.Stop() }()
	tree := filepath.Join(c.Mount, "tree")
	// The fourth master is sent a checkpoint: so there are tables in two stores.
	if err := c.commands(ctx, "dev add --master --dir "+c.Dir, "status --wait"); err != nil {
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
	if err := c.services(ctx); err != nil {
		return nil, err
	}
	c.Stop()
	if c.Cluster, err = released.Open(ctx, binary, dir); err != nil {
		return nil, err
	}
	if err := cmp.Or(change(c.Mount), c.write(ctx, 200)); err != nil {
		return nil, err
	}
	return c.die(ctx)
}

// die holds locks, writes a file in eight places at once and kills everything.
func (c *making) die(ctx context.Context) ([]byte, error) {
	hold := exec.CommandContext(ctx, c.Binary, "lock", "hold", "stored")
	hold.Env = append(os.Environ(), "ASHLAR_CLUSTER="+c.ClientFile())
	if _, err := hold.StdinPipe(); err != nil {
		return nil, err
	}
	if err := hold.Start(); err != nil {
		return nil, err
	}
	defer devup.End(hold, syscall.SIGKILL)
	if err := devup.Await(ctx, "the lock is held", time.Minute, func() bool {
		out, err := c.Ashlar(ctx, "lock", "list", "stored")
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
			f, err := os.Create(filepath.Join(c.Mount, released.InFlight+strconv.Itoa(i)))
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
	if err := devup.Await(ctx, "every file is written", time.Minute, begun); err != nil {
		return err
	}
	if err := send(filepath.Join(c.Dir, "n2/pid"), syscall.SIGSTOP); err != nil {
		return err
	}
	var before [released.Writers]int64
	return devup.Await(ctx, "some writers wait for the node", 3*time.Second, func() bool {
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
		return waits > 0 && goes > 0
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
