//go:build integration

package main

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/device"
)

// One round of the whole thing, with a seed of the day, so that each day tries
// another; a failure names its own.
func TestACrowdOfFaultsLosesNothing(t *testing.T) { oneRound(t, "-faults", "40s") }

// A round on disks that fail in each way there is, with seeds of the day, too.
func TestFailingDisksLoseNothing(t *testing.T) {
	for _, name := range device.FileSystems {
		if err := device.Missing(name); err != nil {
			t.Fatal(err)
		}
	}
	oneRound(t, "-disks")
}

// I-9: initiators share an image through three gateways, and the one that has it is
// lost in each way there is. `make test-long STAGE=chaos-iscsi` draws faults.
func TestAnImageIsLinearizableThroughAllGateways(t *testing.T) {
	for line := range strings.Lines(oneRound(t, "-iscsi", "-schedule", "testdata/gateways")) {
		if strings.Contains(line, " owner ") && strings.Contains(line, "nothing happens") {
			t.Errorf("a fault missed the gateway that has the image: %s", line)
		}
	}
}

// Clients of NFS share files, names and locks with a mount and other clients while their address moves in
// each way there is. `make test-long STAGE=chaos-nfs` draws faults.
func TestNFSIsLinearizableWhileItsAddressMoves(t *testing.T) {
	out := oneRound(t, "-nfs", "-schedule", "testdata/heads")
	if !regexp.MustCompile(`(?m)over: \S+ move n\d \S+$`).MatchString(out) {
		t.Error("the address was never moved")
	}
}

// oneRound runs the command for a round, and returns what it said.
func oneRound(t *testing.T, args ...string) string {
	t.Helper()
	harness.Require(t, harness.Root, harness.FUSE, "ip", "iptables")
	chaos := filepath.Join(t.TempDir(), "chaos")
	if err := harness.Build(t.Context(), "test/chaos", chaos); err != nil {
		t.Fatal(err)
	}
	args = append([]string{"-bin", harness.Binary(), "-dir", harness.TempDir(t), "-rounds", "1", "-seed", time.Now().Format("20060102")}, args...)
	out, err := exec.CommandContext(t.Context(), chaos, args...).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// What applications note is what they were told: on a directory of the local
// disk everything must be right, and where nothing is, an error.
func TestApplicationsNoteWhatTheyWereTold(t *testing.T) {
	harness.Require(t, harness.Root) // files of other users are made
	dir := t.TempDir()
	for _, name := range []string{namesDir, appFile(0), appFile(1)} {
		var err error
		if name == namesDir {
			err = os.Mkdir(filepath.Join(dir, name), 0o777)
			if err == nil {
				err = os.Chmod(filepath.Join(dir, name), 0o777)
			}
		} else {
			err = os.WriteFile(filepath.Join(dir, name), nil, 0o666)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(at string) (r *round, notes *notes) {
		t.Helper()
		r = &round{dir: t.TempDir()}
		a, done := testApp(t, at, r)
		for range 300 {
			_ = a.step() // noted
			_ = a.changeNames()
		}
		a.readAll()
		done()
		return r, a.notes
	}
	r, n := run(dir)
	if err := r.check(); err != nil || len(n.errs) > 0 || r.answered < 600 || r.answered != r.ops {
		t.Errorf("%d of %d operations answered: %v, %v", r.answered, r.ops, err, n.errs)
	}
	if b, err := os.ReadFile(r.file("errors")); err != nil || len(b) > 0 {
		t.Errorf("errors: %s, %v", b, err)
	}
	r, _ = run(filepath.Join(dir, "nothing"))
	if err := r.check(); err == nil {
		t.Error("where nothing is something was answered")
	}
	if b, err := os.ReadFile(r.file("errors")); err != nil || strings.Count(string(b), "\n") < 600 {
		t.Errorf("errors: %s, %v", b, err)
	}
}

// testApp is one application that works in a directory and notes in a round's.
func testApp(t *testing.T, dir string, r *round) (a *app, done func()) {
	t.Helper()
	var out [2]*os.File
	for i, name := range []string{"history-1", "errors"} {
		var err error
		if out[i], err = os.Create(r.file(name)); err != nil {
			t.Fatal(err)
		}
	}
	a = &app{dir: dir, key: mountName, notes: &notes{out: out[0]}, errs: json.NewEncoder(out[1]), errsMu: &sync.Mutex{}, id: 8,
		file: appFile(0), rng: rand.New(rand.NewPCG(1, 1))}
	return a, func() {
		for _, f := range out {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}
