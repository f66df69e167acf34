//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// measured runs cases of the command. They can run in parallel, because each has its own network.
// A missed target is only a warning.
func measured(t *testing.T, cases, runs string) {
	t.Helper()
	t.Parallel()
	harness.Require(t, harness.Root, harness.FUSE, "ip", "iptables")
	stall := filepath.Join(t.TempDir(), "stall")
	if err := harness.Build(t.Context(), "test/bench/stall", stall); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), stall, "-bin", harness.Binary(), "-dir", harness.TempDir(t), "-runs", runs, "-cases", cases).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		t.Log(strings.TrimSuffix(line, "\n"))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestApplicationsHardlyNoticeAKilledNode(t *testing.T) {
	measured(t, "kill-chunkserver,kill-leader", "1")
}

// Every packet of a live node is refused in its name, by RST and then by ICMP:
// nobody takes its process for dead, and no application sees an error. I-6
func TestResetsAndICMPErrorsProveNothing(t *testing.T) { measured(t, "reject-chunkserver", "2") }
