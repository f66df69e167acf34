package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// lun is what load is put on.
type lun struct {
	url  string
	pid  int // of the process that serves it
	disk *disk
}

// disk is what is behind one LUN or several.
type disk struct{ filled bool }

//go:embed testdata/iload.c
var source string

// compile builds the load generator.
func compile(ctx context.Context, dir string) (string, error) {
	out := filepath.Join(dir, "iload")
	c := exec.CommandContext(ctx, "cc", "-O2", "-x", "c", "-o", out, "-", "-liscsi")
	c.Stdin = strings.NewReader(source)
	if b, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("the load generator does not build (scripts/deps.sh peers installs what it needs): %w: %s", err, b)
	}
	return out, nil
}

// fill writes all of the disks that were not written yet, so that every subject has
// its data in place.
func fill(ctx context.Context, luns []lun, size int64) error {
	for _, l := range luns {
		if l.disk.filled {
			continue
		}
		c := exec.CommandContext(ctx, "qemu-img", "bench", "-w", "-f", "raw", "-t", "writeback", "-n", "-d", "4", "-s", "1M", "--pattern=165",
			"-c", strconv.FormatInt(size>>20, 10), l.url)
		if b, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("filling %s: %w: %s", l.url, err, b)
		}
		l.disk.filled = true
	}
	return nil
}

// sample is what one load generator measured.
type sample struct {
	rate, mib, mean, p50, p99, errs, took float64
}

// generate puts load on one LUN.
func (l *load) generate(ctx context.Context, iload, url string, length time.Duration) (s sample, err error) {
	args := slices.Concat(l.flags, []string{"-t", fmt.Sprint(length.Seconds()), url})
	b, err := exec.CommandContext(ctx, iload, args...).Output()
	if err != nil {
		return s, fmt.Errorf("%w: %s", err, stderr(err))
	}
	if _, err := fmt.Sscan(string(b), &s.rate, &s.mib, &s.mean, &s.p50, &s.p99, &s.errs, &s.took); err != nil {
		return s, fmt.Errorf("%w in %q", err, b)
	}
	return s, nil
}

// busySuffix ends the name of the figure that says how busy the processors were.
const busySuffix = "_busy"

// measure puts the load on some LUNs at once: commands a second of all of them, and
// for small ones latencies and the processor time of who serves them, for each. Of
// several it also says how busy the machine was.
func (l *load) measure(ctx context.Context, iload string, on []lun, length time.Duration) ([]figures.Figure, error) {
	samples, errs := make([]sample, len(on)), make([]error, len(on))
	used, machine := cpu(on), harness.CurrentUsage()
	var wg sync.WaitGroup
	for i := range on {
		wg.Go(func() { samples[i], errs[i] = l.generate(ctx, iload, on[i].url, length) })
	}
	wg.Wait()
	used, busy := cpu(on)-used, harness.CurrentUsage().Busy(machine)
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	var rate, mib, commands, p50, p99 float64
	for _, s := range samples {
		rate, mib, commands = rate+s.rate, mib+s.mib, commands+s.rate*s.took
		p50, p99 = max(p50, s.p50), max(p99, s.p99)
	}
	if !strings.Contains(l.name, "_4k_") {
		return []figures.Figure{{Name: l.name, Unit: "MiB/s", Value: mib}}, nil
	}
	out := []figures.Figure{
		{Name: l.name, Unit: "iops", Value: rate}, {Name: l.name + "_p50", Unit: "us", Value: p50}, {Name: l.name + "_p99", Unit: "us", Value: p99},
		{Name: l.name + "_cpu", Unit: "us", Value: used / commands * 1e6},
	}
	if len(on) > 1 {
		out = append(out, figures.Figure{Name: l.name + busySuffix, Unit: "%", Value: 100 * busy})
	}
	return out, nil
}

// cpu is the processor time of the processes that serve some LUNs.
func cpu(on []lun) (seconds float64) {
	var pids []int
	for _, l := range on {
		if !slices.Contains(pids, l.pid) {
			pids = append(pids, l.pid)
			seconds += harness.CPU(l.pid)
		}
	}
	return seconds
}

func stderr(err error) string {
	if e, ok := err.(*exec.ExitError); ok {
		return string(e.Stderr)
	}
	return ""
}
