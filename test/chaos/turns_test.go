package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// Six rounds have every fault of a disk once on each file system, under chunks and under
// masters, and the table says so.
func TestSixRoundsHaveEveryFaultOfADiskEverywhere(t *testing.T) {
	dir := t.TempDir()
	for seed := range uint64(6) {
		r := &round{out: io.Discard, o: &options{dir: dir}, seed: 600 + seed}
		var whats []string
		for _, f := range drawDisks(r.seed) {
			whats = append(whats, f.Args[2])
			r.end(f, &effect{end: func() error { return nil }})
		}
		slices.Sort(whats)
		if len(slices.Compact(whats)) != len(diskTroubles) {
			t.Errorf("seed %d: %v", r.seed, whats)
		}
		var end error
		if seed == 3 {
			end = errors.New("a write is gone\nand more")
		}
		if err := r.noteDisks(end); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	if err := printDisks(&out, dir); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	for i, l := range lines[1 : 1+len(diskTroubles)] {
		if got := strings.Fields(l)[1:]; !slices.Equal(got, slices.Repeat([]string{"1"}, len(roles)*len(device.FileSystems))) {
			t.Errorf("line %d: %s", i+1, l)
		}
	}
	if !strings.HasSuffix(out.String(), "; 1 schedules failed\nseed 603: a write is gone\n") {
		t.Errorf("%s", &out)
	}
	if err := printDisks(io.Discard, filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a table of nothing: %v", err)
	}
}
