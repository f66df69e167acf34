//go:build integration

package console

import (
	"bytes"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestTheConsoleListsBackupsAndRestoresWithAnUploadedKey(t *testing.T) {
	dir := harness.TempDir(t) // first, so that it is removed after the backup job has stopped
	c := start(t, "--nodes", "1")
	keyFile, file := filepath.Join(dir, "key"), filepath.Join(dir, "file")
	c.Check(os.WriteFile(file, []byte("contents"), 0o644))
	c.Ashlar("fs", "cp", file, "main:/file")
	c.Ashlar("backup", "keygen", keyFile)
	c.Ashlar("backup", "add", "nightly", "main:", filepath.Join(dir, "store"), "--node", "n1", "--key-file", keyFile)
	var state job.State
	c.JSON(&state, "backup", "run", "nightly")

	v := c.visitor("n1")
	v.link()
	v.expect("/backups", "nightly")
	v.expect("/backup?name=nightly", state.Last.ID, "Restore")
	v.send("/run/backup/add", http.StatusUnprocessableEntity, "in a terminal", "arg1", "other", "arg2", "main:", "arg3", dir)

	key, err := os.ReadFile(keyFile)
	c.Check(err)
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	c.Check(form.WriteField("arg1", "nightly"))
	c.Check(form.WriteField("arg2", "main:/restored"))
	upload, err := form.CreateFormFile("--key-file", "backup.key")
	c.Check(err)
	_, err = upload.Write(key)
	c.Check(err)
	c.Check(form.Close())
	r, err := v.http.Post(v.base+"/run/backup/restore", form.FormDataContentType(), &body)
	page, status := read(r, err)
	if status != http.StatusOK {
		t.Fatalf("status %d: %s", status, textOf(page))
	}
	page += v.expect(r.Request.URL.Path, "restored snapshot")
	if got := c.Ashlar("fs", "cat", "main:/restored/file"); got != "contents" {
		t.Errorf("the restored file has %q", got)
	}
	events := c.Ashlar("events", "-json")
	if !strings.Contains(events, "backup restore") || strings.Contains(page+events+c.Logs(), "AGE-SECRET") {
		t.Errorf("the restore is not logged, or the key is: %s", events)
	}
	v.run("backup run", "arg1", "nightly")
}
