package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// usage is what a group of processes has consumed.
type usage struct {
	cpu     float64 // seconds
	wakeups uint64  // how often a thread went to sleep
}

func (u *usage) add(pid int) {
	u.cpu += harness.CPU(pid)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
	for _, name := range threads {
		if n, err := statusNumber(name, "voluntary_ctxt_switches"); err == nil { // the thread may have ended
			u.wakeups += n
		}
	}
}

// usages returns the usage of the leader, of both followers together, and of this process.
func (c *cluster) usages(leader string) (out [3]usage, err error) {
	for _, name := range []string{"n1", "n2", "n3"} {
		pid, err := c.PID(name)
		if err != nil {
			return out, err
		}
		if name == leader {
			out[0].add(pid)
		} else {
			out[1].add(pid)
		}
	}
	out[2].add(os.Getpid())
	return out, nil
}

// measureSerial creates files one after another, each with its own commit, and reports what one costs.
func measureSerial(ctx context.Context, r *printer, o *options) error {
	return with(ctx, o, "serial", func(c *cluster, _ *client.Volume) error {
		leader, err := c.leader(ctx)
		if err != nil {
			return err
		}
		return c.withFS(ctx, func(fs *file.FS) error {
			before, err := c.usages(leader.Name)
			if err != nil {
				return err
			}
			var commits latencies
			for i := range o.commits {
				began := time.Now()
				q := &wire.Make{Parent: fs.Root(), Name: fileName(i), Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true}
				if _, err := fs.Make(ctx, ashlar.Cred{Checked: true}, q); err != nil {
					return err
				}
				commits = append(commits, time.Since(began))
			}
			after, err := c.usages(leader.Name)
			if err != nil {
				return err
			}
			r.title("%d creates one after another on three nodes: median %.3f ms", o.commits, ms(commits.median()))
			n := float64(o.commits)
			for i, who := range []string{"leader", "both followers", "client"} {
				r.say("%-15s %4.0f us of CPU time and %4.1f thread wake-ups for each",
					who, 1e6*(after[i].cpu-before[i].cpu)/n, float64(after[i].wakeups-before[i].wakeups)/n)
			}
			return nil
		})
	})
}
