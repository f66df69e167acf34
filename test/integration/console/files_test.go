//go:build integration

package console

import (
	"fmt"
	"html"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

// volume opens the volume "main" until the test ends.
func (c *cluster) volume() *client.Volume {
	c.T.Helper()
	conf, err := client.LoadConfig(c.ClientFile())
	c.Check(err)
	session, err := client.DialConfig(c.Ctx, conf)
	c.Check(err)
	c.T.Cleanup(func() { session.Close(c.Ctx) })
	v, err := session.Volume(c.Ctx, "main")
	c.Check(err)
	return v
}

// press follows the link or button of the file browser with a text or a label.
func (u *user) press(name string) {
	u.t.Helper()
	u.FollowElement(fmt.Sprintf(`[...document.querySelectorAll("main :is(a, button)")].find(e => (e.ariaLabel ?? e.textContent) === %q)`, name))
}

func (c *cluster) hasContents(file, want string) {
	c.T.Helper()
	if got := c.Ashlar("fs", "cat", file); got != want {
		c.T.Errorf("%s has %q, want %q", file, got, want)
	}
}

func TestTheFileBrowserCreatesEditsAndRestores(t *testing.T) {
	c := start(t, "--nodes", "1")
	v := c.volume()
	const odd = "two\nlines\u202e"
	c.Check(v.MkdirAll("projects/"+markup, 0o755))
	c.Check(v.Mkdir("many", 0o755))
	c.Check(v.WriteFile("projects/"+markup+"/"+odd, make([]byte, 3<<10), 0o644))
	c.Check(v.WriteFile("projects/plan.txt", []byte("first"), 0o644))
	for i := range 205 {
		c.Check(v.WriteFile(fmt.Sprint("many/file", i+1), nil, 0o644))
	}
	c.Check(v.Sync())
	c.Ashlar("snapshot", "create", "main")
	c.Check(v.WriteFile("projects/plan.txt", []byte("second"), 0o644))
	c.Check(v.RemoveAll("projects/" + markup))
	c.Check(v.Sync())

	u := c.user(t, "n1")
	u.Follow(`nav [href="/tasks"]`)
	u.Follow(`main [href^="/files"]`)
	u.press("main")
	u.Sees("#files", "contains deleted files")
	u.press("projects")
	u.Sees("#files tbody", "3 KiB")
	u.inspect("files/trash")
	u.press("Restore " + markup)
	u.inspect("files/restore")
	u.submit()
	u.inspect("files/restored")
	u.press("Show it")
	u.inspect("files/current")
	u.press(markup)
	u.press(`Edit "two\nlines\u202e"`)
	u.fill("#q-user", "2001")
	u.Press("#q-o", "Do")
	u.Follow("#run")
	u.Sees("#files tbody", "2001:")
	u.Sees("#files tbody", "-rw-r-----")
	u.Await(`!document.querySelector("#markup")`)

	u.press("projects")
	u.press("Snapshots")
	u.Sees("#files tbody tr:first-child", "3 KiB")
	u.Sees(".versions summary", "KiB")
	u.inspect("files/snapshot")
	u.press("Current files")
	u.press("Edit main:/projects")
	u.inspect("files/permissions")

	// The rest is done without JavaScript.
	u.NoScripts()
	u.press("Cancel")
	u.press("Snapshots")
	u.press("Restore plan.txt")
	u.fill("#q-to", "main:/projects/plan.txt")
	u.refused("#q-to", "already exists")
	u.press("Cancel")
	u.press("Restore plan.txt")
	u.submit()
	c.hasContents("main:/projects/plan-restored.txt", "first")
	c.hasContents("main:/projects/plan.txt", "second")

	u.press("Show it")
	u.press("New folder in main:/projects")
	u.fill("#q-name", "plan.txt", "#q-group", "77")
	u.refused("#q-name", "already exists")
	u.fill("#q-name", "2027")
	u.Press("#q-g", "Read")
	u.Follow("#run")
	u.Sees("#files tbody tr:nth-child(2)", "drwxrwxr-x")
	u.Sees("#files tbody tr:nth-child(2)", ":77")
	u.press("Edit main:/projects")
	u.fill("#q-user", "3000", "#q-group", "3001")
	u.Press("#q-recursive", " ")
	u.Follow("#run")
	u.Await(`document.querySelector("#files, #result .good")`)
	if got := c.Ashlar("fs", "ls", "main:/projects/"+markup); !regexp.MustCompile(`-rw-r--r-- +3000 +3001`).MatchString(got) {
		t.Errorf("the files are\n%s", got)
	}

	c.Ashlar("usage", "main", "--refresh")
	u.Open(u.base + "/files?path=main:/projects")
	u.Sees("#files tbody tr:first-child", "3 KiB")
	u.Open(u.base + "/files?path=main:/many")
	u.press("Last")
	u.Sees(".pager", "201 to 205 of 205")
	u.fill("[name=q]", "file20")
	u.press("Show")
	u.Await(`document.querySelectorAll("#files tbody tr").length === 7`)
}

func TestABackupIsSetUpBrowsedAndRestored(t *testing.T) {
	offsite := start(t, "--nodes", "1", "--s3")
	offsite.Ashlar("bucket", "create", "offsite", "main:/offsite")
	c := start(t, "--nodes", "1")
	v, s3, dir := c.volume(), offsite.DevStatus().S3, harness.TempDir(t)
	c.Check(v.MkdirAll("projects/2027", 0o755))
	c.Check(v.WriteFile("projects/2027/plan.txt", []byte("first"), 0o644))
	c.Check(v.Sync())

	u := c.user(t, "n1")
	u.begin("backup")
	u.Press("#q-source", "Volume main")
	u.fill("#q-endpoint", s3.Endpoint, "#q-bucket", "offsite/site-a", "#q-access-key", s3.AccessKey, "#q-secret", "wrong-secret")
	u.Press("#create-key", "\r")
	u.Sees("#new-key", "AGE-SECRET-KEY-1")
	key := u.Download("#new-key a", filepath.Join(dir, "ashlar-backup.key"))
	u.Press("#q-saved", " ")
	u.inspect("task/backup-form")
	u.refused("#q-secret", "rejected")
	u.inspect("task/backup-failed")
	u.fill("#q-secret", s3.SecretKey)
	u.submit()
	u.inspect("task/backup-done")
	restore := exec.CommandContext(c.Ctx, "bash", "-ec", `ashlar() { "$0" "$@"; }; `+u.text("If you lose the cluster")+"; cat restored/projects/2027/plan.txt", c.Binary)
	restore.Dir, restore.Env = dir, append(os.Environ(), "AWS_SECRET_ACCESS_KEY="+s3.SecretKey)
	c.Ashlar("backup", "run", "main")
	if got := output(t, restore); !strings.HasSuffix(got, "first") {
		t.Errorf("the restore printed %s", got)
	}

	c.Check(v.RemoveAll("projects"))
	c.Check(v.Sync())
	u.press("Show its progress")
	u.Sees("main", "incremental")
	u.Await(`document.querySelector("td [aria-label^=Protect]") && !document.querySelector("td [aria-label^=Unprotect]")`)
	u.inspect("backup/job")
	u.Follow(`td [href^="/files"]`)
	u.Choose("#key-file", "notes.txt", []byte("no key"))
	u.press("Open the backup")
	u.Await(`document.querySelector("#files .error")`)
	u.inspect("backup/key")
	u.Choose("#key-file", "ashlar-backup.key", key)
	u.press("Open the backup")
	u.press("projects")
	u.Sees("#files tbody", "5 B")
	u.inspect("backup/files")
	u.press("Restore 2027")
	u.submit()
	c.hasContents("main:/projects/2027/plan.txt", "first")
	u.press("Go back")
	u.press("2027")
	u.press("Restore plan.txt")
	u.submit()
	c.hasContents("main:/projects/2027/plan-restored.txt", "first")
	u.press("Go back")
	u.press("Forget the private key")
	u.Sees("#key", "Private key")
	if all := c.Ashlar("events", "-json") + c.Logs(); strings.Contains(all, "AGE-SECRET") || strings.Contains(all, s3.SecretKey) {
		t.Error("a log has a secret")
	}

	u.Follow(`nav [href="/backups"]`)
	u.inspect("backup/list")
	u.press("Edit main")
	u.inspect("backup/edit")
	u.fill("[name='--keep']", "60d")
	u.Await(`document.querySelector("#text").textContent === "ashlar backup set main --keep 60d"`)
	u.submit()

	// The default, a backup of everything, is browsed by volume.
	u.begin("backup")
	public := regexp.MustCompile(`age1\w+`).Find(key)
	u.fill("#q-endpoint", s3.Endpoint, "#q-bucket", "offsite", "#q-access-key", s3.AccessKey, "#q-secret", s3.SecretKey, "#q-public-key", string(public))
	u.Press("#q-saved", " ")
	u.submit()
	u.Sees("#result", "ashlar backup restore-site s3://offsite site")
	c.Ashlar("backup", "run", "site")
	u.press("Show its progress")
	u.Await(`document.querySelector("td [href^='/files']")`)
	u.Follow(`td [href^="/files"]`)
	u.press("main")
	u.Choose("#key-file", "ashlar-backup.key", key)
	u.press("Open the backup")
	u.press("Restore projects")
	u.submit()
	c.hasContents("main:/projects-restored/2027/plan.txt", "first")
}

var pageLinks = regexp.MustCompile(`<a [^>]*href="((/[^"?]*)[^"]*)"`)

// crawl returns the pages that links lead to, by address. It follows one link of each kind.
func (v *visitor) crawl() map[string]string {
	v.T.Helper()
	pages, seen := map[string]string{}, map[string]bool{}
	for next := []string{"/"}; len(next) > 0; next = next[1:] {
		page, status := read(v.http.Get(v.base + next[0]))
		if pages[next[0]] = page; status != http.StatusOK {
			v.T.Errorf("%s: status %d", next[0], status)
		}
		for _, l := range pageLinks.FindAllStringSubmatch(page, -1) {
			if !seen[l[2]] {
				seen[l[2]], next = true, append(next, html.UnescapeString(l[1]))
			}
		}
	}
	return pages
}

func TestOnlyAnAdminSeesTheNamesOfFiles(t *testing.T) {
	const name = "salaries"
	dir := harness.TempDir(t) // first, so that it is removed after the backup job has stopped
	c := start(t, "--nodes", "1")
	root := c.visitor("n1")
	root.link()
	root.run("fs mkdir", "arg1", "main:/"+name)
	root.send("/run/fs/chmod", http.StatusUnprocessableEntity, name, "arg1", "700", "arg2", "main:/"+name+"/missing")
	f, err := c.volume().Create(name + "/" + name)
	c.Check(err)
	c.Check(f.Lock(c.Ctx, true))
	key := filepath.Join(dir, "key")
	for _, command := range []string{
		"pool assign main:/salaries default",
		"snapshot create main@one", "snapshot restore main@one /salaries --to /salaries.old", "fs rm -r main:/salaries.old", "trash restore main:/salaries.old",
		"fs rm -r main:/salaries.old", "backup keygen " + key, "backup add nightly main: " + dir + "/store --node n1 --key-file " + key, "backup run nightly",
		"backup restore nightly main:/salaries.new --path /salaries --key-file " + key,
	} {
		c.Ashlar(strings.Fields(command)...)
	}
	for _, path := range []string{"/events", "/locks", "/trash", "/files?path=main:/"} { // which also fills the console's caches
		root.expect(path, name)
	}
	for _, role := range []string{"viewer", "operator"} {
		v := c.visitor("n1")
		v.link("--role", role)
		pages := v.crawl()
		pages["events"], pages["lock list"] = v.run("events"), v.run("lock list")
		for path, page := range pages {
			if at := strings.Index(page, name); at >= 0 {
				t.Errorf("%s shows the %s: %s", path, role, page[max(0, at-200):at+len(name)])
			}
		}
		if !strings.Contains(pages["events"], "restore started") || !strings.Contains(pages["/locks"], "(a file)") {
			t.Errorf("the %s lacks the events or the lock: %s", role, pages["events"]+pages["/locks"])
		}
		for _, path := range []string{
			"/files?path=main:/", "/files?path=main:/&in=trash", "/task/permissions?path=main:/salaries", "/task/restore?path=main:/salaries&trash=1",
			"/run/fs/ls?arg1=main:/", "/run/backup/ls", "/run/quota/report", "/run/quota/set?arg1=main:/salaries",
		} {
			if _, status := read(v.http.Get(v.base + path)); status != http.StatusForbidden {
				t.Errorf("%s gives the %s status %d", path, role, status)
			}
		}
		for _, path := range []string{"/task/folder", "/files/key", "/run/fs/ls"} {
			v.send(path, http.StatusForbidden, "requires the role admin", "path", "main:/", "name", "x", "arg1", "main:/")
		}
	}
}
