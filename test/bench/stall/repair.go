package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	repairCase = "repair"
	// repairQuiet is how long the quiet latency is measured.
	repairQuiet = 8 * time.Second
	// repairFactor is how many times the quiet 99th percentile it may take.
	repairFactor = 3
	// repairTimeout is the time limit for making the third replicas.
	repairTimeout = 90 * time.Second
	// estimateBy is when an estimate must have been shown.
	estimateBy = 20 * time.Second
	// repairLook is how often it is asked how far the copying is.
	repairLook = 250 * time.Millisecond
	fillFile   = 8 << 20
)

// percentile of the operations of an application; sorts them.
func percentile(took []time.Duration, p int) time.Duration {
	if len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return took[(len(took)-1)*p/100]
}

// collect takes the latencies of each application since it was last called.
func (l *load) collect() [][]time.Duration {
	out := make([][]time.Duration, len(l.apps))
	for i, a := range l.apps {
		a.mu.Lock()
		out[i], a.took = a.took, nil
		a.mu.Unlock()
	}
	return out
}

// fill writes data that a repair then has to copy.
func (c *cluster) fill(bytes int) error {
	dir := filepath.Join(c.mount.Dir, "fill")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	buf := make([]byte, fillFile)
	for i := range buf {
		buf[i] = byte(i>>12) | 1
	}
	for i := range bytes / fillFile {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("f%d", i)))
		if err != nil {
			return err
		}
		_, err = f.Write(buf)
		if err == nil {
			err = f.Sync()
		}
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// estimate is how long a repair was said to take still, some time after it began.
type estimate struct{ at, left time.Duration }

// holds tells whether that was within a factor of two, for a repair that took so long.
// A second more or less is nobody's concern.
func (e estimate) holds(took time.Duration) bool {
	real := took - e.at
	return e.left <= 2*real+time.Second && 2*e.left+time.Second >= real
}

// measureRepair has every placement group make a third copy, and then drop it,
// while applications work. It compares what they waited with what they wait
// when nothing is copied, and the first estimate with what came true.
func (c *cluster) measureRepair(ctx context.Context, bytes int, limit string) error {
	if err := c.whole(ctx); err != nil {
		return err
	}
	if err := c.fill(bytes); err != nil {
		return err
	}
	if _, err := c.Run(ctx, "pool", "set", "default", "--repair-bandwidth", limit); err != nil {
		return err
	}
	l := c.load()
	defer l.stop()
	l.watch(ctx, quietTime)
	l.collect()
	errs := l.watch(ctx, repairQuiet).errors
	quiet := l.collect()
	before, err := c.Status(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if _, err := c.Run(ctx, "pool", "set", "default", "--replicas", "3", "--write-min", "1"); err != nil {
		return err
	}
	var told []estimate
	var after wire.Status
	for {
		errs = append(errs, l.watch(ctx, repairLook).errors...)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if after, err = c.Status(ctx); err != nil {
			return err
		}
		r := after.Pools[0].Repair
		if r.Time > 0 {
			told = append(told, estimate{time.Since(began), time.Duration(r.Time * float64(time.Second))})
		}
		if c.trace {
			fmt.Printf("%-20s %6.1f s: %2d groups, %4d MiB done, %4d left, %5.1f MiB/s, %5.1f s to go\n", repairCase, time.Since(began).Seconds(),
				r.Groups, r.Done>>20, r.Left>>20, float64(r.Rate)/(1<<20), r.Time)
		}
		if after.Redundant && r.Groups == 0 {
			break
		}
		if time.Since(began) > repairTimeout {
			return fmt.Errorf("%s: after %v %d groups are still being copied", repairCase, repairTimeout, r.Groups)
		}
	}
	took := time.Since(began)
	during := l.collect()
	copied := after.Synced - min(before.Synced, after.Synced)
	fmt.Printf("%-20s third copies of %.0f MiB made in %s, at most %s/s a node\n", repairCase, float64(copied)/(1<<20), seconds(took), limit)
	for i, a := range l.apps {
		q, d := percentile(quiet[i], 99), percentile(during[i], 99)
		verdict := c.judge(repairCase+": latency of "+a.name, d <= repairFactor*q)
		fmt.Printf("%-20s %-12s p50 %s -> %s, p99 %s -> %s (%.1f times), worst %s; bar: %d times  %s\n", repairCase, a.name,
			percentile(quiet[i], 50), percentile(during[i], 50), q, d, float64(d)/float64(max(q, 1)), percentile(during[i], 100), repairFactor, verdict)
	}
	if len(told) == 0 && took > estimateBy {
		fmt.Printf("%-20s %s: nothing was estimated in %s\n", repairCase, c.judge(repairCase+": estimate", false), seconds(took))
	}
	if len(told) > 0 {
		first, good := told[0], 0
		verdict := c.judge(repairCase+": estimate", first.holds(took))
		for _, e := range told {
			if e.holds(took) {
				good++
			}
		}
		fmt.Printf("%-20s %s to go were estimated after %s, it took %s; bar: within a factor of 2  %s; so were %d of all %d answers\n", repairCase,
			seconds(first.left), seconds(first.at), seconds(took-first.at), verdict, good, len(told))
	}
	c.noteErrors(repairCase, errs)
	if _, err := c.Run(ctx, "pool", "set", "default", "--replicas", "2", "--force"); err != nil {
		return err
	}
	return c.whole(ctx)
}
