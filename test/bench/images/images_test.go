package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

func TestOnlySuccessfulJobsWithDurableWritesCount(t *testing.T) {
	const writes = `fio: connected
{"jobs": [{"write": {"total_ios": 320, "iops": 640, "lat_ns": {"percentile": {"99.000000": 5000}}}}]}`
	if r, err := parseReport([]byte(writes), 32, 10); err != nil || r.Write.IOPS != 640 || r.Write.p99() != 5 {
		t.Errorf("got %+v, %v", r, err)
	}
	for name, out := range map[string]string{
		"too few flushes": writes,
		"an I/O error":    `{"jobs": [{"error": 5, "read": {"total_ios": 1}}]}`,
		"no requests":     `{"jobs": [{}]}`,
		"no report":       "fio: cannot connect",
	} {
		if _, err := parseReport([]byte(out), 32, 9); err == nil {
			t.Errorf("a job with %s was accepted", name)
		}
	}
}

func TestALatencyIsComparedWithTheIdleValueOfItsTurn(t *testing.T) {
	s := session{versions: []string{self, previous}}
	for _, column := range s.versions {
		for _, turn := range [][3]float64{{1, 9, 4}, {5, 15, 5}, {3, 9, 12}} {
			for i, state := range []string{idle, scrubWorkload, rebuildWorkload} {
				s.results.Add(column, []figures.Figure{{Name: latencyFigure(state, "read"), Unit: "us", Value: turn[i]}})
			}
		}
	}
	want := []string{"rebuild_read_p99: ashlar has 4.00 times its idle latency, want 3 at most"}
	if got := s.reportSlowdowns(io.Discard); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoRoundOfFirstOverwritesSharesBlocksWithAnother(t *testing.T) {
	o, end := &options{mib: 256, reps: 5}, 0
	for half := range 2 {
		for round := range o.reps {
			var offset, size, written int
			args := strings.Join(firstOverwrites(half, 1)(o, round).args, " ")
			_, err := fmt.Sscanf(args, "--offset=%dm --size=%dm --io_size=%dk", &offset, &size, &written)
			if err != nil || offset < end || offset+size > o.mib || written == 0 || written > size<<10 {
				t.Fatalf("after %d MiB: %s (%v)", end, args, err)
			}
			end = offset + size
		}
	}
}
