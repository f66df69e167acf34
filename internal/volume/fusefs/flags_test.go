package fusefs_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestSetuidProgramsAndDeviceFilesWorkOnlyOnRequest(t *testing.T) {
	dir := mount(t, filetest.New())
	program, null := filepath.Join(dir, "id"), filepath.Join(dir, "null")
	id, err := exec.LookPath("id")
	ok(t, err)
	b, err := os.ReadFile(id)
	ok(t, err)
	ok(t, os.WriteFile(program, b, 0o755))
	ok(t, os.Chown(program, 12, 0))
	ok(t, os.Chmod(program, 0o755|fs.ModeSetuid))
	ok(t, unix.Mknod(null, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	uid := func() string {
		t.Helper()
		// Not executed from here: this process serves the file, and may stand still until a
		// program that it starts has been read.
		out, err := exec.Command("env", program, "-u").Output()
		ok(t, err)
		return strings.TrimSpace(string(out))
	}
	check := func(when, wantUID string, wantErr error) {
		t.Helper()
		if got := uid(); got != wantUID {
			t.Errorf("%s: a program that is setuid to 12 runs as %s", when, got)
		}
		if err := os.WriteFile(null, []byte("x"), 0); !errors.Is(err, wantErr) {
			t.Errorf("%s: writing to a device file returns %v", when, err)
		}
	}
	check("by default", "0", syscall.EACCES)
	for _, step := range []struct {
		options, uid string
		err          error
	}{{"noatime", "0", syscall.EACCES}, {"suid", "12", syscall.EACCES}, {"dev", "12", nil}, {"noatime", "12", nil}, {"nosuid nodev", "0", syscall.EACCES}} {
		ok(t, fusefs.Remount(fusefs.Options{Dir: dir, Extra: strings.Fields(step.options)}))
		check("after a remount with "+step.options, step.uid, step.err)
	}
}

func TestAMountCanBeMadeReadOnlyAndWritableAgain(t *testing.T) {
	dir := mount(t, filetest.New())
	p := filepath.Join(dir, "f")
	f, err := os.Create(p)
	ok(t, err)
	ro := fusefs.Options{Dir: dir, ReadOnly: true}
	if err := fusefs.Remount(ro); err == nil || !strings.Contains(err.Error(), "open for writing") {
		t.Errorf("while a file is written: %v", err)
	}
	ok(t, f.Close())
	link := filepath.Join(t.TempDir(), "link")
	ok(t, os.Symlink(dir, link))
	ro.Dir = link
	fusefs.Soon(t, "it is read-only", func() bool { return fusefs.Remount(ro) == nil }) // the last close may be under way
	if err := os.WriteFile(p, nil, 0o600); !errors.Is(err, syscall.EROFS) {
		t.Errorf("a read-only mount says %v", err)
	}
	ok(t, fusefs.Remount(fusefs.Options{Dir: dir}))
	ok(t, os.WriteFile(p, nil, 0o600))
	if err := fusefs.Remount(fusefs.Options{Dir: t.TempDir()}); err == nil || !strings.Contains(err.Error(), "without the remount option") {
		t.Errorf("where nothing is mounted: %v", err)
	}
}

func TestARemountDoesNotPromiseDurabilityThatTheMountLacks(t *testing.T) {
	dir, _ := mountClient(t, filetest.New(), func(o *fusefs.Options) { o.CloseSync = true })
	ok(t, fusefs.Remount(fusefs.Options{Dir: dir, CloseSync: true, Extra: []string{"nosuid"}}))
	for _, o := range []fusefs.Options{{Dir: dir, NameSync: true}, {Dir: dir, Extra: []string{"sync"}}, {Dir: dir, Extra: []string{"dirsync"}}} {
		if err := fusefs.Remount(o); err == nil || !strings.Contains(err.Error(), "cannot add the option") {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestARemountSaysWhichReadsChangeAccessTimes(t *testing.T) {
	dir, _ := mountClient(t, filetest.New(), func(o *fusefs.Options) { o.AccessTimes = fusefs.Noatime })
	p := filepath.Join(dir, "d") // of a file the kernel may know what is in it, and not ask
	ok(t, os.Mkdir(p, 0o700))
	old := time.Unix(1_000_000_000, 0)
	moves := func() bool {
		t.Helper()
		ok(t, os.Chtimes(p, old, old))
		_, err := os.ReadDir(p)
		ok(t, err)
		var st unix.Stat_t
		ok(t, unix.Stat(p, &st))
		return st.Atim.Sec != old.Unix()
	}
	if moves() {
		t.Error("a mount with noatime notes reads")
	}
	ok(t, fusefs.Remount(fusefs.Options{Dir: dir, Extra: []string{"relatime"}}))
	fusefs.Soon(t, "reads are noted", moves)
	ok(t, fusefs.Remount(fusefs.Options{Dir: dir, AccessTimes: fusefs.Noatime}))
	fusefs.Soon(t, "reads are not noted", func() bool { return !moves() })
}
