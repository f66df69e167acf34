//go:build integration

package released

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/release"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// TestUpgradeFromThePreviousReleaseAndFinish follows docs/operations/upgrade.md while an old mount writes.
func TestUpgradeFromThePreviousReleaseAndFinish(t *testing.T) {
	t.Parallel()
	old, err := Binary(t.Context(), Previous)
	if err != nil {
		withoutHistory(t, err)
	}
	harness.Require(t, harness.FUSE)
	if !harness.IsolateTest(t) {
		return
	}
	c, err := Open(t.Context(), old, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	f, present := c.fixture(t), harness.Binary()
	refused := func(want string, args ...string) {
		t.Helper()
		if _, err := f.Try(args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", args, err, want)
		}
	}
	with := func(binary string, do func()) {
		c.Binary = binary
		do()
		c.Binary = present
	}
	with(present, func() {
		refused("before 0.12.0", "upgrade", "finish")
		// These commands ask for buckets with operations that the old leader does not know.
		f.Check(replace(filepath.Join(c.MountDir, "kept"), 0))
		f.Ashlar("snapshot", "create", "main@before")
		f.Ashlar("snapshot", "restore", "main@before", "/kept", "--to", "/again")
		f.Ashlar("send", "main@before")
		f.Ashlar("snapshot", "rollback", "main@before", "--force")
	})
	c.change(t, present)

	// A downgrade is still possible, and prevents the use of new rights.
	node := c.leaderLast(t)[0]
	with(old, func() { f.Check(c.restart(f.Ctx, node)) })
	refused(node+" (release before 0.12.0)", "upgrade", "finish")
	refused(node, "key", "create", "app", "--s3", "--bucket", "*", "--data-only")
	refused(node, "bucket", "retention", "set", "1y")
	if out := f.Ashlar("node", "list"); strings.Count(out, "before 0.12.0") != 1 || strings.Count(out, "  "+release.Number()) != 2 {
		t.Errorf("wrong releases:\n%s", out)
	}
	f.Check(c.restart(f.Ctx, node))
	a := f.Admin()
	c.underLoad(t, func() {
		a.Follow(a.Problem(wire.RiskUpgradeUnfinished, "upgrade finish").Next)
		a.Follow(a.Problem(wire.RiskPoolExposed, "pool default has only 2 replicas").Next)
		a.Healthy(wire.RiskSecretAccepted)
		f.Dev("kill", node)
		with(old, func() { _ = c.RunDev(f.Ctx, "start", node) }) // the node may exit at once
		a.Problem(wire.RiskNodeOutdated, "node "+node+" is refused")
		_ = c.RunDev(f.Ctx, "kill", node)
		f.Dev("start", node)
		a.Healthy(wire.RiskSecretAccepted)
	})

	// Older masters cannot lead, and leave the metadata as it is.
	nodes := c.leaderLast(t)
	for _, binary := range []string{old, present} {
		for _, verb := range []string{"kill", "start"} {
			for _, n := range nodes {
				with(binary, func() { f.Dev(verb, n) })
			}
		}
		f.Eventually("an older master has refused to lead", func() bool {
			return strings.Contains(read(t, filepath.Join(c.Dir, "n1/log"))+read(t, filepath.Join(c.Dir, "n2/log"))+read(t, filepath.Join(c.Dir, "n3/log")), "unsupported version 2")
		})
	}
	a.Healthy(wire.RiskSecretAccepted)
	f.Check(replace(filepath.Join(c.MountDir, "last"), 0))
}
