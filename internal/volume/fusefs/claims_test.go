package fusefs_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// Of two mounts that ask at one time for what only one can have, one is told that it has
// it: the kernel answers none of these calls from what it knows.
func TestOfTwoMountsOneHasWhatBothAskFor(t *testing.T) {
	file := func(name string) error { return os.WriteFile(name, nil, 0o600) }
	dir := func(name string) error { return os.Mkdir(name, 0o700) }
	for _, c := range []struct {
		what  string
		make  func(name string) error // before
		claim func(name, mine string) error
	}{
		{"mkdir", nil, func(name, _ string) error { return unix.Mkdir(name, 0o700) }},
		{"mknod", nil, func(name, _ string) error { return unix.Mknod(name, unix.S_IFREG|0o600, 0) }},
		{"symlink", nil, func(name, _ string) error { return unix.Symlink("x", name) }},
		{"link", nil, func(name, mine string) error { return unix.Link(mine, name) }},
		{"rename without replacing", nil, func(name, mine string) error {
			return unix.Renameat2(unix.AT_FDCWD, mine, unix.AT_FDCWD, name, unix.RENAME_NOREPLACE)
		}},
		{"O_EXCL", nil, func(name, _ string) error {
			fd, err := unix.Open(name, unix.O_CREAT|unix.O_EXCL|unix.O_RDWR, 0o600)
			if err == nil {
				err = unix.Close(fd)
			}
			return err
		}},
		{"unlink", file, func(name, _ string) error { return unix.Unlink(name) }},
		{"unlink of one of two names", func(name string) error {
			return errors.Join(file(name), os.Link(name, name+"-too"))
		}, func(name, _ string) error { return unix.Unlink(name) }},
		{"rmdir", dir, func(name, _ string) error { return unix.Rmdir(name) }},
		{"rename over one's own", file, func(name, mine string) error { return unix.Rename(name, mine) }},
	} {
		t.Run(c.what, func(t *testing.T) {
			cluster := filetest.New()
			mounts := []string{mount(t, cluster), mount(t, cluster)}
			for round := range 50 {
				name := fmt.Sprint(round % 7) // known by what it was before
				_ = os.RemoveAll(filepath.Join(mounts[round%2], name))
				if c.make != nil {
					_ = os.Remove(filepath.Join(mounts[0], name+"-too"))
					ok(t, c.make(filepath.Join(mounts[round%2], name)))
				}
				var errs [2]error
				var wg sync.WaitGroup
				for k, m := range mounts {
					mine := filepath.Join(m, fmt.Sprint("mine-", k))
					ok(t, file(mine))
					wg.Go(func() { errs[k] = c.claim(filepath.Join(m, name), mine) })
				}
				wg.Wait()
				if (errs[0] == nil) == (errs[1] == nil) {
					t.Fatalf("round %d: they are told %v and %v", round, errs[0], errs[1])
				}
				if err := errors.Join(errs[0], errs[1]); !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENOENT) {
					t.Fatalf("round %d: %v", round, err)
				}
			}
		})
	}
}

// What the kernel checks by itself is checked by what another mount has made of it.
func TestTheKernelKnowsWhatAnotherMountChanged(t *testing.T) {
	const one, two = 1001, 1002
	for _, c := range []struct {
		what   string
		call   func(name string) error
		change func(name string) error
		by     int
		want   error
	}{
		{"chmod by the new owner", func(name string) error { return unix.Chmod(name, 0o600) }, nil, two, nil},
		{"chmod by the old owner", func(name string) error { return unix.Chmod(name, 0o600) }, nil, one, unix.EPERM},
		{"unlink by the new owner", unix.Unlink, nil, two, nil},
		{"unlink by the old owner", unix.Unlink, nil, one, unix.EPERM},
		{"rename by the new owner", func(name string) error { return unix.Rename(name, name+"2") }, nil, two, nil},
		{"rename by the old owner", func(name string) error { return unix.Rename(name, name+"2") }, nil, one, unix.EPERM},
	} {
		t.Run(c.what, func(t *testing.T) {
			cluster := filetest.New()
			a, b := mount(t, cluster), mount(t, cluster)
			ok(t, os.Chmod(filepath.Dir(a), 0o755))
			ok(t, os.Mkdir(filepath.Join(a, "tmp"), 0o755))
			ok(t, os.Chmod(filepath.Join(a, "tmp"), 0o777|os.ModeSticky))
			name := filepath.Join(a, "tmp", "f")
			ok(t, os.WriteFile(name, nil, 0o644))
			ok(t, os.Chown(name, one, one))
			_, err := os.Stat(name)
			ok(t, err)
			ok(t, os.Chown(filepath.Join(b, "tmp", "f"), two, two))
			if err := as(c.by, func() error { return c.call(name) }); err != c.want {
				t.Errorf("it is told %v, want %v", err, c.want)
			}
		})
	}
}

// as calls f as a user.
func as(uid int, f func() error) error {
	told := make(chan error)
	go func() {
		runtime.LockOSThread() // which ends with this
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), uintptr(uid), ^uintptr(0)); errno != 0 {
			told <- errno
			return
		}
		told <- f()
	}()
	return <-told
}

// A file that another mount has given a name lives on when its only other name goes here,
// and can be given a third.
func TestAFileWithANameThatAnotherMountMadeCanBeLinked(t *testing.T) {
	cluster := filetest.New()
	a, b := mount(t, cluster), mount(t, cluster)
	name := filepath.Join(a, "f")
	ok(t, os.WriteFile(name, nil, 0o644))
	fd, err := unix.Open(name, unix.O_RDONLY, 0)
	ok(t, err)
	defer unix.Close(fd)
	ok(t, os.Link(filepath.Join(b, "f"), filepath.Join(b, "g")))
	ok(t, unix.Unlink(name))
	if err := unix.Linkat(fd, "", unix.AT_FDCWD, filepath.Join(a, "h"), unix.AT_EMPTY_PATH); err != nil {
		t.Errorf("it has no name any more: %v", err)
	}
}

// An open file that another mount changed is where it was, for whoever asks the kernel.
func TestAnOpenFileKeepsItsName(t *testing.T) {
	cluster := filetest.New()
	a, b := mount(t, cluster), mount(t, cluster)
	name := filepath.Join(a, "f")
	ok(t, os.WriteFile(name, nil, 0o644))
	f, err := os.Open(name)
	ok(t, err)
	defer f.Close()
	ok(t, os.Chmod(filepath.Join(b, "f"), 0o600))
	if at, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd())); at != name || err != nil {
		t.Errorf("%q, %v", at, err)
	}
}
