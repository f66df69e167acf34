//go:build integration

package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestOnlyUpgradeStatusUsesTheLatestRelease(t *testing.T) {
	t.Parallel()
	old, present := startForCheck(t, binaryOf(t, Latest), "--nodes", "1")
	old.Ashlar("image", "create", "disk", "--size", "1MiB")
	old.AwaitRedundancy()
	before := old.Ashlar("events") + read(t, old.ClientFile())

	out := present.Ashlar("upgrade", "status")
	for _, want := range []string{"0.15.0", "is irreversible, and restarts all nodes together", "the cluster is ready"} {
		if !strings.Contains(out, want) {
			t.Errorf("ashlar upgrade status lacks %q:\n%s", want, out)
		}
	}
	if s := upgradeStatusOf(present); s.Finished || !slices.Equal(s.Outdated, []string{"n1"}) || !s.Check.Ready {
		t.Errorf("ashlar upgrade status -json: got %+v, want a ready cluster with the outdated node n1", s)
	}
	for _, command := range []string{"status", "upgrade finish", "fs ls main:/"} {
		if _, err := present.Try(strings.Fields(command)...); err == nil || !strings.Contains(err.Error(), "upgrade all nodes") {
			t.Errorf("ashlar %s: got %v, want a refusal", command, err)
		}
	}
	if after := old.Ashlar("events") + read(t, old.ClientFile()); after != before {
		t.Errorf("the events and the client file have changed from\n%s\nto\n%s", before, after)
	}
}

// TestUpgradeStatusFindsWhatBlocksTheUpgrade causes each blocking finding, and follows its advice.
func TestUpgradeStatusFindsWhatBlocksTheUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("this test builds a second old binary")
	}
	t.Parallel()
	latest, older := binaryOf(t, Latest), binaryOf(t, unsupported)
	if !harness.IsolateTest(t) { // The gateway has fixed ports.
		return
	}
	old, present := startForCheck(t, latest, "--gateways", "1")
	run := func(lines ...string) {
		for _, line := range lines {
			old.Ashlar(strings.Fields(line)...)
		}
	}
	local := filepath.Join(old.Dir, "local")
	old.Check(os.WriteFile(local, Operation{Length: 4 << 20}.Data(0), 0o644))
	run("status --wait", "fs cp "+local+" main:/file", "image import "+local+" disk", "snapshot create main@sent", "image snapshot create disk@sent",
		"fs mkdir main:/dir", "export add main:/dir --to 127.0.0.1")
	awaitBlockers(present)

	run("key create app --volume main --output " + local + ".toml")
	if _, err := present.Try("--cluster", local+".toml", "upgrade", "status"); err == nil || !strings.Contains(err.Error(), "not an administrator key") {
		t.Errorf("a key that sees no problems: got %v, want a refusal", err)
	}

	old.Dev("kill", "n3")
	awaitBlockers(present, "groups_one_copy", "masters_no_spare")
	old.Dev("start", "n3")
	awaitBlockers(present)

	mount := (&harness.Fixture{Cluster: &harness.Cluster{Binary: older, Dir: old.Dir}, T: t, Ctx: old.Ctx}).MountVolume("main")
	awaitBlockers(present, "client_outdated")
	mount.Unmount()
	mount = old.MountVolume("main")
	awaitBlockers(present)

	dir, renamed := filepath.Join(mount.Dir, "dir"), filepath.Join(mount.Dir, "renamed")
	old.Check(os.Rename(dir, renamed))
	awaitBlockers(present, "source_missing")
	old.Check(os.Rename(renamed, dir))
	awaitBlockers(present)

	run("volume create copy")
	for target, send := range map[string]string{"copy": "send main@sent", "received": "send --image disk@sent"} {
		stream := old.Ashlar(strings.Fields(send)...)
		receive := func(stream string) error {
			cmd := old.Command(old.Ctx, "receive", target)
			cmd.Stdin = strings.NewReader(stream)
			return cmd.Run()
		}
		if receive(stream[:len(stream)/2]) == nil {
			t.Fatalf("%s has received half a stream without an error", target)
		}
		awaitBlockers(present, "transfer_unfinished")
		old.Check(receive(stream))
		awaitBlockers(present)
	}
}

func TestUpgradeStatusRefusesAnUnsupportedRelease(t *testing.T) {
	if testing.Short() {
		t.Skip("this test builds a second old binary")
	}
	t.Parallel()
	_, present := startForCheck(t, binaryOf(t, unsupported), "--nodes", "1")
	if _, err := present.Try("upgrade", "status"); err == nil || !strings.Contains(err.Error(), "its leader runs a release before 0.15.0") {
		t.Errorf("got %v, want a refusal that names the release", err)
	}
}

// startForCheck is startRelease for a cluster that needs no isolation.
func startForCheck(t *testing.T, binary string, flags ...string) (old, present *harness.Fixture) {
	old = harness.NewFixture(t)
	old.Binary = binary
	old.Up(flags...)
	return old, &harness.Fixture{Cluster: &harness.Cluster{Binary: harness.Binary(), Dir: old.Dir}, T: t, Ctx: old.Ctx}
}

// upgradeStatus is the output of `ashlar upgrade status -json`.
type upgradeStatus struct {
	Finished bool
	Outdated []string
	Check    struct {
		Ready    bool
		Findings []struct {
			Blocking   bool
			Kind, Next string
		}
	}
}

// upgradeStatusOf also checks that the command fails unless the cluster is ready, and that each finding has advice.
func upgradeStatusOf(f *harness.Fixture) (s upgradeStatus) {
	f.T.Helper()
	out, err := f.Try("upgrade", "status", "-json")
	if json.Unmarshal([]byte(out), &s) != nil || s.Check.Ready != (err == nil) {
		f.T.Fatalf("ashlar upgrade status -json: got the error %v, and:\n%s", err, out)
	}
	for _, finding := range s.Check.Findings {
		if finding.Next == "" {
			f.T.Fatalf("a finding has no next step:\n%s", out)
		}
	}
	return s
}

// awaitBlockers waits until the blocking findings have exactly some kinds, which are sorted.
func awaitBlockers(f *harness.Fixture, want ...string) {
	f.T.Helper()
	harness.EventuallySucceeds(f.T, "the check has the expected findings", func() error {
		s := upgradeStatusOf(f)
		var kinds []string
		for _, finding := range s.Check.Findings {
			if finding.Blocking {
				kinds = append(kinds, finding.Kind)
			}
		}
		if slices.Sort(kinds); !slices.Equal(kinds, want) || s.Check.Ready != (len(want) == 0) {
			return fmt.Errorf("got %+v, want the blocking findings %q", s.Check, want)
		}
		return nil
	})
}
