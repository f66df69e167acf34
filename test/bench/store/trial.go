package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/bench/loop"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
)

// trial is one scenario on one store. After an error it measures nothing more.
type trial struct {
	*session
	subject
	name  string
	disk  disk
	model *harddisk.Disk // nil on the machine's disk
	err   error
}

func (t *trial) check(err error) { t.err = cmp.Or(t.err, err) }

// useHardDisk puts the store on a modelled hard disk, whose cache is a sixty-fourth of the image.
// Requests take no time except during a measurement.
func (t *trial) useHardDisk() {
	mem := vfs.NewMem()
	mem.SetCapacity(t.size*5/4 + 128*mib)
	t.model = harddisk.New(harddisk.Config{Cache: int64(t.size / 64), Readahead: 128 * kib})
	t.model.SetInstant(true)
	t.disk.fs, t.disk.rotational = t.model.Wrap(mem), true
}

// restart empties the caches of the process and of the kernel.
func (t *trial) restart() {
	if t.err == nil {
		t.check(t.close())
		t.dropCaches()
		t.open()
	}
}

func (t *trial) dropCaches() {
	if t.model != nil {
		t.model.DropCaches()
		return
	}
	t.check(syscall.Unmount(t.device.Dir, 0))
	t.check(harness.Exec(context.Background(), "mount", "-o", "noinit_itable", t.device.Path, t.device.Dir))
}

func (t *trial) open() {
	s, err := subjects[t.name](t.disk, false)
	if t.subject = nil; err == nil {
		t.subject = s
	}
	t.check(err)
}

// prepare runs f unless the trial has failed.
func (t *trial) prepare(f func() error) {
	if t.err == nil {
		t.err = f()
	}
}

// usage is the resources that were used so far.
type usage struct {
	at  time.Time
	cpu time.Duration
	loop.Counts
}

func (t *trial) usage() (u usage) {
	var r syscall.Rusage
	if t.check(syscall.Getrusage(syscall.RUSAGE_SELF, &r)); t.model == nil {
		counts, err := t.device.Counts()
		u.Counts = counts
		t.check(err)
	}
	u.at, u.cpu = time.Now(), time.Duration(r.Utime.Nano()+r.Stime.Nano())
	return u
}

// measure records the rate and the costs of some work. least is the target, as a multiple of the old store's rate.
func (t *trial) measure(name string, least float64, work func() (outcome, error)) outcome {
	if t.err != nil {
		return outcome{}
	}
	if t.model != nil {
		t.model.SetInstant(false)
		defer t.model.SetInstant(true)
	}
	fmt.Fprintf(os.Stderr, "  measuring %s\n", name)
	before := t.usage()
	o, err := work()
	after, n := t.usage(), float64(o.requests)
	t.check(err)
	t.record(name, "1/s", n/after.at.Sub(before.at).Seconds())
	if bar := (figures.Bar{Figure: name, Pair: newToOld, Least: least}); !slices.Contains(t.bars, bar) {
		t.bars = append(t.bars, bar)
	}
	if t.model == nil {
		t.record(name+": CPU", "us", float64((after.cpu-before.cpu).Microseconds())/n)
	}
	if after.Flushes > before.Flushes && after.WrittenBytes-before.WrittenBytes > int(o.requests)*kib {
		t.record(name+": written", "KiB", float64(after.WrittenBytes-before.WrittenBytes)/kib/n)
		t.record(name+": flushes", "each", float64(after.Flushes-before.Flushes)/n)
	}
	return o
}

func (t *trial) record(name, unit string, value float64) {
	fmt.Fprintf(os.Stderr, "  %s: %.2f %s\n", name, value, unit)
	t.results.Add(t.name, []figures.Figure{{Name: name, Unit: unit, Value: value}})
}

// recordSize records a figure that has an absolute target.
func (t *trial) recordSize(name string, bytes, mostMiB int) {
	t.record(name, "MiB", float64(bytes)/mib)
	if limit := (figures.Limit{Figure: name, Subject: t.name, Most: float64(mostMiB)}); !slices.Contains(t.limits, limit) {
		t.limits = append(t.limits, limit)
	}
}

// timed limits a load to the session's time.
func (t *trial) timed(l load) load {
	if l.time = t.duration; t.model != nil {
		l.time *= 6
	}
	return l
}

func (t *trial) reads(name string, least float64, l load) {
	t.measure(name, least, func() (outcome, error) { return t.timed(l).read(t.subject) })
}

func (t *trial) writes(name string, least float64, l load, durable bool) {
	o := t.measure(name, least, func() (outcome, error) {
		o, err := t.timed(l).write(t.subject, durable)
		return o, cmp.Or(err, t.settle())
	})
	t.record(name+": slowest", "s", o.slowest.Seconds())
}
