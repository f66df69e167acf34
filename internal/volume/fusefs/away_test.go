package fusefs_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// While no master answers df tells what it told last, and umount does not wait.
func TestDfAndUmountDoNotWaitForAClusterThatIsAway(t *testing.T) {
	needFUSE(t)
	dir := t.TempDir()
	c := filetest.New()
	cl := c.Client()
	var away atomic.Bool
	n := fusefs.New(fusefs.Options{Source: "test:main", Dir: dir})
	fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Drop: n.Drop, Lease: func() time.Duration {
		if away.Load() {
			return 0
		}
		return 3 * time.Second
	}})
	m, err := n.Mount(fs)
	ok(t, err)
	ok(t, m.Answers())
	run := func(name string, arg ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		out, err := exec.CommandContext(ctx, name, arg...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %v: %v\n%s", name, arg, err, out)
		}
		return string(out)
	}
	before := run("df", dir)
	resume := cl.Hang()
	away.Store(true)
	if now := run("df", dir); now != before {
		t.Errorf("df says\n%s, and before\n%s", now, before)
	}
	run("stat", "-f", filepath.Join(dir, "."))
	run("umount", dir)
	m.Wait()
	resume()
	ok(t, fs.Close(context.Background()))
}
