//go:build integration

package released

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/test/harness"
)

func mustRun(t *testing.T, c *Cluster, command string) string {
	t.Helper()
	out, err := c.Run(t.Context(), strings.Fields(command)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// flushTier encodes a pool's data, and fails unless at least some bytes are encoded afterwards.
func flushTier(t *testing.T, c *Cluster, pool string, atLeast uint64) {
	t.Helper()
	mustRun(t, c, "tier flush "+pool+" --wait --timeout "+harness.HangTimeout.String())
	var tier ashlar.TierStatus
	if err := json.Unmarshal([]byte(mustRun(t, c, "tier status -json "+pool)), &tier); err != nil || tier.ColdBytes < atLeast {
		t.Fatalf("the tier has the status %+v: %v", tier, err)
	}
}

// tierStillWorks returns the stored tier's data to the replicas. list is the cluster's description before that.
func tierStillWorks(t *testing.T, c *Cluster, list string) {
	t.Helper()
	flushTier(t, c, TierPool, 1<<20)
	mustRun(t, c, "tier off "+TierPool+" --wait --timeout "+harness.HangTimeout.String())
	lines, err := c.contents(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines {
		if strings.HasPrefix(line, "file "+TierPool) && !strings.Contains(list, line) {
			t.Errorf("wrong data after the tier's removal: %s", line)
		}
	}
}

func TestTheOldestClientMountsEncodedFiles(t *testing.T) {
	t.Parallel()
	old, err := Binary(t.Context(), FirstWithTLS)
	if err != nil {
		withoutHistory(t, err)
	}
	harness.Require(t, harness.FUSE)
	if !harness.IsolateTest(t) {
		return
	}
	// The old release creates the cluster, so that its credentials are valid there.
	home := t.TempDir()
	c, err := Open(t.Context(), old, home)
	if err == nil {
		c.Stop()
		c, err = Open(t.Context(), harness.Binary(), home)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	want := make([]byte, 3<<20)
	rand.Read(want)
	if err := os.WriteFile(filepath.Join(c.MountDir, "file"), want, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"status --wait", "upgrade finish", "tier set default --code 2+1 --force"} {
		mustRun(t, c, command)
	}
	flushTier(t, c, "default", 2<<20)

	oldSide, dir := *c.Cluster, t.TempDir()
	oldSide.Binary = old
	mount, err := oldSide.Mount(t.Context(), "main", dir)
	if err != nil {
		t.Fatal(err)
	}
	defer mount.Unmount()
	f, err := os.OpenFile(filepath.Join(dir, "file"), os.O_RDWR|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for off, n := range map[int]int{8192: 8192, 1<<20 + 100: 5000} {
		rand.Read(want[off:][:n])
		if _, err := f.WriteAt(want[off:][:n], int64(off)); err != nil {
			t.Fatal(err)
		}
	}
	if got := read(t, f.Name()); !bytes.Equal([]byte(got), want) {
		t.Error("the old mount reads wrong data")
	}
	if got := mustRun(t, c, "fs cat main:/file"); !bytes.Equal([]byte(got), want) {
		t.Error("the old mount has written wrong data")
	}
}
