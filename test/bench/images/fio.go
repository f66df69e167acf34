package main

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

//go:embed testdata/fua.c
var fuaSource string

func (s *session) fuaLibrary() string { return filepath.Join(s.dir, "fua.so") }

func (s *session) buildFUALibrary(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "cc", "-shared", "-fPIC", "-o", s.fuaLibrary(), "-x", "c", "-", "-Wl,--no-as-needed", "-lnbd")
	cmd.Stdin = strings.NewReader(fuaSource)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot compile fua.c (scripts/deps.sh peers installs libnbd): %w: %s", err, out)
	}
	return nil
}

// job is one run of fio. By default it covers its image once. All its writes are durable.
type job struct {
	image      string
	pattern    string // fio's option rw
	kib, depth int
	flush      bool // a flush follows each write, in place of FUA
	args       []string
}

func (j job) on(image string) job {
	j.image = image
	return j
}

func (j job) with(format string, values ...any) job {
	j.args = append(slices.Clone(j.args), fmt.Sprintf(format, values...))
	return j
}

func (j job) times(requests int) job { return j.with("--io_size=%dk", requests*j.kib) }

func (j job) lasting(d time.Duration) job {
	return j.with("--time_based").with("--runtime=%dms", d.Milliseconds())
}

// fioReport is fio's result for a job.
type fioReport struct {
	Error       int
	Read, Write direction
}

type direction struct {
	IOPS     float64
	Requests int                                     `json:"total_ios"`
	Latency  struct{ Percentile map[string]float64 } `json:"lat_ns"`
}

// p99 returns the 99th percentile of the latency in microseconds.
func (d direction) p99() float64 { return d.Latency.Percentile["99.000000"] / 1000 }

// parseReport decodes fio's output. It rejects a job that failed, or whose writes cannot have been
// durable: each write must see a device flush, and only the writes in flight can share one.
func parseReport(out []byte, depth, flushes int) (fioReport, error) {
	var all struct{ Jobs []fioReport }
	start := max(0, bytes.IndexByte(out, '{')) // Messages may come first.
	if err := json.NewDecoder(bytes.NewReader(out[start:])).Decode(&all); err != nil || len(all.Jobs) != 1 {
		return fioReport{}, fmt.Errorf("cannot decode the output of fio: %.500s", out)
	}
	r := all.Jobs[0]
	if requests := r.Read.Requests + r.Write.Requests; r.Error != 0 || requests == 0 {
		return r, fmt.Errorf("fio failed with error %d after %d requests", r.Error, requests)
	}
	if flushes*depth < r.Write.Requests {
		return r, fmt.Errorf("%d writes at depth %d were not durable: the devices received only %d flushes", r.Write.Requests, depth, flushes)
	}
	return r, nil
}

func (g *guest) run(ctx context.Context, j job) (fioReport, error) { return g.runDuring(ctx, j, nil) }

// runDuring runs a job. If action is not nil, the job must write. The action then starts after the
// first writes, and the job ends with the action.
func (g *guest) runDuring(ctx context.Context, j job, action func(context.Context) error) (fioReport, error) {
	ctx, cancel := context.WithTimeout(ctx, harness.HangTimeout)
	defer cancel()
	if j.flush {
		j = j.with("--fsync=1")
	}
	g.jobs++
	common := fmt.Sprintf("--output-format=json --name=guest --thread --lat_percentiles=1 --randseed=%d --size=%dm --rw=%s --bs=%dk --iodepth=%d",
		g.jobs, g.sizes[j.image], j.pattern, j.kib, j.depth)
	engine, env := g.connect(j.image, !j.flush)
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "fio", slices.Concat(strings.Fields(common), engine, j.args)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), &stdout, &stderr
	before, err := g.flushes()
	if err != nil {
		return fioReport{}, err
	}
	if err := cmd.Start(); err != nil {
		return fioReport{}, err
	}
	if action == nil {
		err = cmd.Wait()
	} else {
		if err = g.awaitWrites(ctx, before); err == nil {
			err = action(ctx)
		}
		err = cmp.Or(err, cmd.Process.Signal(os.Interrupt))
		_ = cmd.Wait() // The signal makes the exit status nonzero. The report shows real errors.
	}
	after, flushErr := g.flushes()
	r, reportErr := parseReport(stdout.Bytes(), j.depth, after-before)
	if err := cmp.Or(ctx.Err(), err, flushErr, reportErr); err != nil {
		return r, fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return r, nil
}

// awaitWrites waits until the devices have received more flushes than an idle cluster would send.
func (g *guest) awaitWrites(ctx context.Context, flushesBefore int) error {
	const enough = 200
	return harness.Await(ctx, "the guest's first writes", func() bool {
		now, err := g.flushes()
		return err == nil && now-flushesBefore >= enough
	})
}
