//go:build integration

package console

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// mounted is a volume as its users see it.
type mounted struct {
	t   *testing.T
	dir string
}

func (c *cluster) mounted(t *testing.T, volume string) mounted {
	return mounted{t, c.MountVolume(volume).Dir}
}

// sh runs a script in the root of the volume, and makes its changes durable.
func (m mounted) sh(script string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "bash", "-ec", "umask 022; "+script+"\nsync .")
	cmd.Dir = m.dir
	return strings.TrimSpace(output(m.t, cmd))
}

func (m mounted) prints(script, want string) {
	m.t.Helper()
	if got := m.sh(script); got != want {
		m.t.Errorf("%s prints %q, want %q", script, got, want)
	}
}

// fails submits a task, and waits for its error. It leaves the form open for another attempt.
func (u *user) fails(text string) {
	u.t.Helper()
	u.Follow("#run")
	u.Sees(".error", text)
	if u.Eval(`document.querySelector("#result")`) != "null" { // the task has outlasted its form
		u.press("Try again")
	}
}

func (u *user) tickAdvanced(box string) {
	u.t.Helper()
	u.Eval(`document.querySelector("#task details").open = true`)
	u.Press(box, " ")
}

func TestARestoreFromTheTrashSaysWhatItHasLeft(t *testing.T) {
	c := start(t, "--nodes", "1")
	m := c.mounted(t, "main")
	m.sh(`for d in open closed; do mkdir -p $d/sub; echo top >$d/top; echo old >$d/sub/old; done; chmod 750 closed/sub`)
	m.sh(`for d in open closed; do rm -r $d/sub; mkdir $d/sub; echo new >$d/sub/new; rm -r $d; done`)
	u := c.user(t, "n1")
	restoreInPart := func(folder string) {
		t.Helper()
		u.Open(u.base + "/files?path=main:/&in=trash")
		u.press("Restore " + folder)
		u.submit()
		u.Sees("#result .state.warn", "Incomplete")
		u.Sees("#result", "main:/"+folder+"/sub/old")
		m.prints("cat "+folder+"/top "+folder+"/sub/*", "top\nnew")
	}
	restoreInPart("open")
	u.inspect("restore/incomplete")
	u.press("Restore the rest")
	u.submit()
	u.Sees("#result .state.good", "Done")
	m.prints("cat open/sub/*", "new\nold")

	// The new folder would show the old files to more users.
	restoreInPart("closed")
	u.press("Restore the rest")
	u.fails("main:/closed/sub/old stays in the trash, because its directory was recreated")
	u.Open(u.base + "/files?path=main:/closed&in=trash")
	u.press("Restore sub")
	u.submit()
	m.prints("cat closed/sub-restored/old; stat -c %a closed/sub-restored", "old\n750")

	m.sh(`echo first >plan; echo second >plan.tmp; mv plan.tmp plan; echo note >note; rm note`)
	u.Open(u.base + "/files?path=main:/&in=trash")
	u.press("Restore note")
	u.fill("#q-to", "main:/missing/")
	u.refused("#q-to", "does not exist")
	u.fill("#q-to", "main:/open/")
	u.submit()
	u.press("Go back")
	u.press("Restore plan")
	u.Press("#q-overwrite", " ")
	u.submit()
	m.prints("cat open/note plan*", "note\nfirst")
	c.Ashlar("trash", "restore", "main:/plan", "--to", "/replaced")
	m.prints("cat replaced", "second")
}

func TestAFileReturnsFromTheSnapshotThatThePageNames(t *testing.T) {
	c := start(t, "--nodes", "1")
	m := c.mounted(t, "main")
	for _, name := range []string{"monday", "tuesday"} {
		m.sh("mkdir -p docs; echo " + name + " >docs/plan.txt")
		c.Ashlar("snapshot", "create", "main@"+name)
	}
	m.sh("echo today >docs/plan.txt; chmod 600 docs/plan.txt")

	u := c.user(t, "n1")
	u.Open(u.base + "/files?path=main:/docs&in=snapshot")
	u.Sees(".versions summary", "tuesday")
	u.Press(".versions summary", "\r")
	u.inspect("restore/versions")
	u.Follow(`.versions [href*="monday"]`)
	u.Sees(".versions summary", "monday")
	u.press("Restore plan.txt")
	u.fill("#q-to", "main:/recovered/")
	u.submit()
	u.Sees("#result", "main:/recovered/plan.txt is restored")
	m.prints("cat recovered/plan.txt docs/plan.txt", "monday\ntoday")

	u.press("Go back")
	u.press("Restore plan.txt")
	u.Press("#q-overwrite", " ")
	u.inspect("restore/overwrite")
	u.fails("mode 0600 becomes 0644")
	m.prints("cat docs/plan.txt", "today")
	u.tickAdvanced("#q-force")
	u.submit()
	m.prints("ls docs; cat docs/plan.txt", "plan.txt\nmonday")
}

func TestASiteBackupRestoresFilesFoldersAndDeletedVolumes(t *testing.T) {
	dir := harness.TempDir(t) // first, so that it is removed after the backup job has stopped
	c := start(t, "--nodes", "1")
	m, keyFile, store := c.mounted(t, "main"), filepath.Join(dir, "key"), filepath.Join(dir, "store")
	m.sh(`mkdir -p team/docs; echo first >team/plan.txt; head -c 3M /dev/urandom >team/docs/big; chown -R 1000:1000 team`)
	c.Ashlar("volume", "create", "old")
	c.Ashlar("fs", "cp", m.dir+"/team/plan.txt", "old:/plan.txt")
	c.Ashlar("image", "create", "disk", "--size", "1MiB")
	c.Ashlar("backup", "keygen", keyFile)
	c.Ashlar("backup", "keygen", keyFile+".other")
	c.Ashlar("backup", "add", "site", "@site", store, "--node", "n1", "--key-file", keyFile)
	c.Ashlar("backup", "run", "site")
	c.Ashlar("volume", "delete", "old", "--force")
	c.Ashlar("backup", "run", "site")
	m.sh(`echo second >team/plan.txt`)

	u := c.user(t, "n1")
	u.Follow(`nav [href="/files"]`)
	u.press("Backups")
	u.Sees("#files tbody tr:last-child", "deleted")
	u.Await(`document.querySelector("#files [href^='/run/backup/restore'][href*='disk']")`)
	u.inspect("restore/sources")
	u.press("old")
	for _, name := range []string{keyFile + ".other", keyFile} {
		key, err := os.ReadFile(name)
		c.Check(err)
		u.Choose("#key-file", "backup.key", key)
		u.press("Open the backup")
	}
	u.press("Restore this volume old")
	u.submit()
	c.hasContents("old:/plan.txt", "first\n")

	u.Open(u.base + "/files?path=main:/missing&in=backup")
	u.Sees("#files .error", "does not contain this path")
	u.Await(`!document.querySelector("#key")`)

	for _, to := range []string{"main:/team/copy.txt", "main:/recovered/", "main:/team/docs/"} {
		u.Open(u.base + "/files?path=main:/team&in=backup")
		u.press("Restore plan.txt")
		u.fill("#q-to", to)
		u.submit()
	}
	m.prints("cat team/copy.txt recovered/plan.txt team/docs/plan.txt team/plan.txt", "first\nfirst\nfirst\nsecond")
	u.press("Go back")
	u.press("Restore plan.txt")
	u.Press("#q-overwrite", " ")
	u.submit()
	m.prints("ls -A team; stat -c %u team/plan.txt; cat team/plan.txt", "copy.txt\ndocs\nplan.txt\n1000\nfirst")

	c.Ashlar("quota", "set", "main:/team", "--bytes", "4MiB")
	u.press("Go back")
	u.press("Restore docs")
	u.fails("nothing was restored; raise the quota")
	m.prints("ls -A team", "copy.txt\ndocs\nplan.txt")
	c.Ashlar("quota", "remove", "main:/team")
	u.submit()
	m.prints("cmp team/docs/big team/docs-restored/big; stat -c %u team/docs-restored", "1000")

	// An existing target keeps an unfinished restore, and the form continues it.
	m.sh("mkdir team/docs-restored-2")
	c.Ashlar("quota", "set", "main:/team", "--bytes", "7MiB")
	if out, err := c.Try("backup", "restore", "site", "main:/team/docs-restored-2", "--source", "main:", "--path", "/team/docs", "--key-file", keyFile); err == nil {
		t.Fatalf("the restore has exceeded the quota: %s", out)
	}
	c.Ashlar("quota", "remove", "main:/team")
	u.press("Go back")
	u.press("Restore docs")
	u.Sees("#q-to-help", "unfinished restore")
	u.submit()
	m.prints("cmp team/docs/big team/docs-restored-2/big; ls -A team/docs-restored-2", "big")
}
