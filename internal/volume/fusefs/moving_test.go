package fusefs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// stand goes to a directory, in a thread of its own, and returns what tells where that is.
func stand(t *testing.T, dir string) (where func() string) {
	t.Helper()
	ask, told := make(chan bool), make(chan string)
	go func() {
		runtime.LockOSThread() // which ends with this
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = unix.Chdir(dir)
		}
		told <- fmt.Sprint(err)
		for range ask {
			buf := make([]byte, unix.PathMax)
			n, err := unix.Getcwd(buf)
			if err != nil {
				told <- err.Error()
				continue
			}
			told <- string(buf[:n-1])
		}
		_ = unix.Chdir("/") // the thread may outlive this
		close(told)
	}()
	t.Cleanup(func() {
		close(ask)
		<-told
	})
	if err := <-told; err != "<nil>" {
		t.Fatal(err)
	}
	return func() string {
		ask <- true
		return <-told
	}
}

// Who stands in a directory that another mount moves, or below it, can tell where it is
// as soon as that has moved it.
func TestWhoStandsInADirectoryKnowsWhereAnotherMountHasMovedIt(t *testing.T) {
	for _, c := range []struct {
		what, stands, from, to, now string
		flags                       uint
	}{
		{what: "in its directory", stands: "d/old", from: "d/old", to: "d/new", now: "d/new"},
		{what: "to another", stands: "d/old", from: "d/old", to: "e/new", now: "e/new"},
		{what: "to the root", stands: "d/old", from: "d/old", to: "new", now: "new"},
		{what: "with one above", stands: "d/old/x/y", from: "d/old", to: "e/new", now: "e/new/x/y"},
		{what: "over an empty one", stands: "d/old", from: "d/old", to: "e/empty", now: "e/empty"},
		{what: "to the place of another", stands: "d/old", from: "d/old", to: "e/full", now: "e/full", flags: unix.RENAME_EXCHANGE},
		{what: "to the place of one that is moved", stands: "d/old", from: "e/full", to: "d/old", now: "e/full", flags: unix.RENAME_EXCHANGE},
	} {
		t.Run(c.what, func(t *testing.T) {
			cluster := filetest.New()
			a, _ := mountClient(t, cluster, func(o *fusefs.Options) { o.MoveTimeout = time.Minute }) // a busy machine may stall
			b := mount(t, cluster)
			for _, dir := range []string{"d/old/x/y", "e/empty", "e/full/z"} {
				ok(t, os.MkdirAll(filepath.Join(b, dir), 0o755))
			}
			if c.to == "e/empty" {
				_, err := os.ReadDir(filepath.Join(a, "e", "empty"))
				ok(t, err)
			}
			where := stand(t, filepath.Join(a, c.stands))
			ok(t, unix.Renameat2(unix.AT_FDCWD, filepath.Join(b, c.from), unix.AT_FDCWD, filepath.Join(b, c.to), c.flags))
			if got, want := where(), filepath.Join(a, c.now); got != want {
				t.Errorf("it is in %q, want %q", got, want)
			}
			names, err := os.ReadDir(filepath.Join(a, c.now)) // and it is there
			ok(t, err)
			if len(names) != 1 && c.stands == "d/old" {
				t.Errorf("there are %v", names)
			}
			if _, err := os.Lstat(filepath.Join(a, c.from)); c.flags == 0 && !os.IsNotExist(err) {
				t.Errorf("it is at its old place, too: %v", err)
			}
		})
	}
}
