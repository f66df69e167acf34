//go:build integration

package released

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

// TestClustersThatWereNotAtRestRecover starts each scenario with the present binary.
func TestClustersThatWereNotAtRestRecover(t *testing.T) {
	if testing.Short() {
		t.Skip("this test takes minutes, and needs loop devices")
	}
	t.Parallel()
	harness.Require(t, harness.FUSE, "xz", "mke2fs")
	for _, s := range Scenarios {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			if harness.IsolateTest(t) { // The clusters use the same ports.
				recovers(t, s)
			}
		})
	}
}

func recovers(t *testing.T, s Scenario) {
	f := harness.NewFixture(t)
	history, err := s.History()
	f.Check(err)
	// Another copy of these disks may have left its shared memory behind.
	f.Check(syscall.Mount("shm", "/dev/shm", "tmpfs", 0, ""))
	s.Restore(t, f.Dir)
	c := &recovering{f, history}

	// `ashlar dev up` would wait for full redundancy before the first read.
	nodes := devcluster.Cluster{Dir: f.Dir, Exe: f.Binary}
	t.Cleanup(func() { f.Check(nodes.Down(context.Background())) })
	for _, node := range ScenarioNodes {
		if s == Degraded && node == AbsentNode {
			c.verify("before " + node + " returns")
		}
		f.Check(nodes.Start(f.Ctx, node))
	}
	c.verify("after the start")
	c.deleteFillers()
	f.Ashlar("pool", "set", "default", "--repair-bandwidth", "default") // A low one has held back the merges.
	f.Eventually("all deletions and merges finish", func() bool {
		status, err := f.Status(f.Ctx)
		return err == nil && status.Deleting+status.Merging == 0
	})
	f.AwaitRedundancy()
	c.writeNewFile()

	// Reads go to the primary, so this reaches the other replicas. It precedes the scrub, which would repair them.
	for _, node := range ScenarioNodes {
		f.Dev("kill", node)
		c.verify("without " + node)
		f.Dev("start", node)
		f.AwaitRedundancy()
	}
	c.scrub()
	c.verify("after the scrub")
}

// recovering is the cluster of a scenario, with the history that its volume must match.
type recovering struct {
	*harness.Fixture
	history History
}

// verify reads all files through a new mount, which has nothing cached.
func (c *recovering) verify(when string) {
	c.T.Helper()
	c.Leader()
	mount := c.MountVolume(ScenarioVolume)
	defer mount.Unmount()
	if err := c.history.Verify(os.DirFS(mount.Dir)); err != nil {
		c.T.Fatalf("wrong data %s:\n%v", when, err)
	}
}

func (c *recovering) deleteFillers() {
	files, _ := c.history.replay()
	for name := range files {
		if strings.HasPrefix(name, Filler) {
			c.Ashlar("fs", "rm", ScenarioVolume+":/"+name)
			c.history = append(c.history, Operation{Kind: Delete, Name: name, Outcome: Synced})
		}
	}
}

func (c *recovering) writeNewFile() {
	write := Operation{Kind: Write, Name: "new", Length: 8 << 20, Outcome: Synced}
	local := filepath.Join(c.Dir, write.Name)
	c.Check(os.WriteFile(local, write.Data(len(c.history)), 0o644))
	c.Ashlar("fs", "cp", local, ScenarioVolume+":/"+write.Name)
	c.history = append(c.history, write)
}

func (c *recovering) scrub() {
	var scrubs []admin.Scrub
	c.JSON(&scrubs, "disk", "scrub", "--wait")
	var chunks uint64
	for _, s := range scrubs {
		chunks += s.Chunks
		if s.Damaged+s.Repaired+s.Skipped > 0 {
			c.T.Errorf("the scrub has found a fault: %+v", s)
		}
	}
	if chunks == 0 {
		c.T.Errorf("the scrub has verified no chunk: %+v", scrubs)
	}
}
