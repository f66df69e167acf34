package fusefs_test

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestWithNamesyncTheMastersHaveAChangeWhenItReturns(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c := filetest.New()
	dir, _ := mountClient(t, c, func(o *fusefs.Options) { o.NameSync, o.CloseSync = true, true })
	commits := func() (n int) {
		for _, kind := range []string{"Journal", "Make", "Link", "Rename", "Remove", "SetAttr", "SetXattr", "RemoveXattr"} {
			n += c.Count(kind)
		}
		return n
	}
	const rounds, attributes = 10, 20
	for round := range rounds {
		p := fmt.Sprint(dir, "/", round)
		var f *os.File
		for step, change := range []func() error{
			func() (err error) { f, err = os.Create(p); return err },
			func() error {
				for k := range attributes {
					ok(t, unix.Setxattr(p, fmt.Sprint("user.", k), []byte("new"), 0))
				}
				return f.Close()
			},
			func() error { return unix.Setxattr(p, "user.0", []byte("later"), 0) },
			func() error { return unix.Removexattr(p, "user.0") },
			func() error { return os.Chmod(p, 0o400) },
			func() error { return os.Link(p, p+"a") },
			func() error { return os.Rename(p, p+"b") },
			func() error { return os.Remove(p + "b") },
			func() error { return os.Mkdir(p, 0o700) },
		} {
			before := commits()
			if ok(t, change()); commits() == before {
				t.Fatalf("the masters have not heard of step %d", step)
			}
		}
	}
	if n := commits(); n >= rounds*attributes {
		t.Errorf("%d commits: the attributes of a new file are not sent together", n)
	}
}
