//go:build integration

package main

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// TestMain lets the tests start this program as the capped process.
func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		if err := child(os.Stdout, dir); err != nil {
			fmt.Fprintln(os.Stderr, "scale:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func small(t *testing.T, n int) int {
	if testing.Short() {
		return n / 10
	}
	return n
}

func TestInodesAreNotHeldInMemory(t *testing.T) {
	n := small(t, 200_000)
	res, how, err := inodes(t.Context(), t.TempDir(), n)
	if err != nil {
		t.Fatal(err)
	}
	r := &printer{out: t.Output()}
	r.title("%d inodes in a process capped at 1 GiB (%s)", n, how)
	res.print(r, n)
	if peak := mib(res.PeakBytes); peak > 512 {
		t.Errorf("the peak resident memory is %.0f MiB, want at most 512", peak)
	}
	harness.WarnIfSlow(t, "reopening the store", res.Open+res.First, 5*time.Second)
}

func TestACheckpointHoldsUpNoRequest(t *testing.T) {
	res, err := checkpoints(t.Context(), t.TempDir(), small(t, 100_000), 10)
	if err != nil {
		t.Fatal(err)
	}
	r := &printer{out: t.Output()}
	res.print(r)
	harness.WarnIfSlow(t, "the delay of a request by a checkpoint", res.delay(), checkpointBar)
	if len(res.During) == 0 {
		t.Error("no request ran beside a checkpoint")
	}
}
