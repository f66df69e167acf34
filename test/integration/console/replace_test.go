//go:build integration

package console

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestAFailedAndAWorkingDiskAreReplaced(t *testing.T) {
	harness.Require(t, harness.Root)
	c := start(t)
	v := c.volume()
	c.Check(v.WriteFile("file", []byte("contents"), 0o644))
	c.Check(v.Sync())
	c.AwaitRedundancy()
	diskAt := func(dir string) (found report.DiskStatus) {
		var all []report.DiskStatus
		c.JSON(&all, "disk", "list")
		if i := slices.IndexFunc(all, func(d report.DiskStatus) bool { return d.Path == dir }); i >= 0 {
			found = all[i]
		}
		return found
	}
	u := c.user(t, "n1")
	mountAsTold := func() (dir string) { // a tmpfs stands in for the new drive
		words := strings.Fields(u.text("Mount the new drive"))
		dir = words[len(words)-1]
		c.Check(os.MkdirAll(dir, 0o755))
		c.Check(syscall.Mount("ashlar-test", dir, "tmpfs", 0, "size=8g"))
		c.MemoryDisks = append(c.MemoryDisks, dir)
		return dir
	}

	dir := filepath.Join(c.Dir, "n3", "disk")
	c.Check(os.Rename(dir, dir+".broken"))
	c.Check(os.Mkdir(dir, 0o755))
	u.Sees("[data-kind=disk_failed]", "on n3")
	old := diskAt(dir)
	u.begin("replace")
	u.Sees("#q-disk", "on n3, failed")
	u.Follow("#run")
	u.Sees("#task", "on node n3, and its state is failed")
	u.inspect("task/replace-form")
	u.Follow("#run") // too early
	u.Sees(".error", "sees no disk mounted there")
	if u.Eval(`document.querySelector("#result")`) != "null" { // the machine is slow
		u.press("Try again")
	}
	mountAsTold()
	u.submit()
	c.Eventually("the new disk has replaced the failed one", func() bool { return diskAt(dir).ID > old.ID })
	c.AwaitRedundancy()

	dir = filepath.Join(c.Dir, "n2", "disk")
	u.press("Show the disks")
	u.Open(u.base + "/disk?name=" + u.Eval(`[...document.querySelectorAll("#disks tr")].find(r => r.textContent.includes("n2/disk")).cells[0].textContent`))
	u.Follow(`main [href^="/task/replace"]`)
	u.fill("#q-directory", dir)
	u.refused("#q-directory", "still works at this path")
	u.fill("#q-directory", mountAsTold())
	u.submit()
	u.inspect("task/replace-done")
	if got := u.text("Then take out the old drive"); got != "umount "+dir {
		t.Errorf("the last step is %s", got)
	}
	c.Eventually("the working disk is removed", func() bool { return diskAt(dir).ID == 0 })
	c.AwaitRedundancy()
	c.hasContents("main:/file", "contents")
}

func TestAReplacementThatIsTooSmallGetsAWarning(t *testing.T) {
	harness.Require(t, harness.Root)
	c := start(t, "--nodes", "1")
	v := c.volume()
	c.Check(v.WriteFile("file", bytes.Repeat([]byte{1}, 40<<20), 0o644))
	c.Check(v.Sync())
	dir := filepath.Join(c.Dir, "small")
	c.Check(os.Mkdir(dir, 0o755))
	c.Check(syscall.Mount("ashlar-test", dir, "tmpfs", 0, "size=80m"))
	c.MemoryDisks = append(c.MemoryDisks, dir)
	u := c.user(t, "n1")
	u.Open(u.base + "/disk?name=1")
	u.Follow(`main [href^="/task/replace"]`)
	u.fill("#q-directory", dir)
	u.submit()
	u.Sees("#steps", "the pool becomes full: add a larger disk")
	c.hasContents("main:/file", strings.Repeat("\x01", 40<<20))
}
