package fusefs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// StuckVariable names the directory on which this binary, run by a test, mounts
// a file system that answers no unlink. If MuteVariable is set, too, it answers nothing.
const (
	StuckVariable = "ASHLAR_TEST_STUCK"
	MuteVariable  = "ASHLAR_TEST_MUTE"
	// FaultyVariable names the directory on which it mounts a volume in which to make
	// something is a panic.
	FaultyVariable = "ASHLAR_TEST_FAULTY"
)

// stuck has one file, f.
type stuck struct {
	fuse.RawFileSystem
	server *fuse.Server
	mute   bool
}

func (s *stuck) attr(ino uint64, a *fuse.Attr) fuse.Status {
	*a = fuse.Attr{Ino: ino, Mode: syscall.S_IFREG | 0o644, Nlink: 1}
	if ino == fuse.FUSE_ROOT_ID {
		a.Mode = syscall.S_IFDIR | 0o777
	}
	return fuse.OK
}

func (s *stuck) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if s.mute {
		select {}
	}
	return s.attr(in.NodeId, &out.Attr)
}

func (s *stuck) Lookup(_ <-chan struct{}, _ *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if name != "f" {
		return fuse.ENOENT
	}
	out.NodeId = 2
	out.SetEntryTimeout(time.Hour)
	return s.attr(2, &out.Attr)
}

// Unlink has the kernel drop a name of the directory meanwhile, which waits for
// the lock that the caller holds.
func (s *stuck) Unlink(_ <-chan struct{}, in *fuse.InHeader, _ string) fuse.Status {
	s.server.EntryNotify(in.NodeId, "other")
	select {}
}

// BeStuck serves the mount until it is killed.
func BeStuck(dir string) error {
	s := &stuck{RawFileSystem: fuse.NewDefaultRawFileSystem(), mute: os.Getenv(MuteVariable) != ""}
	o := &fuse.MountOptions{DirectMountStrict: true, Name: "ashlar", Options: []string{"default_permissions"}}
	if err := new(device).open(func() (err error) {
		s.server, err = fuse.NewServer(s, dir, o)
		return err
	}); err != nil {
		return err
	}
	go s.server.Serve()
	m := &Mount{dir: dir, server: s.server}
	if _, err := m.Guard(nil); err != nil {
		return err
	}
	fmt.Println("mounted")
	if err := m.Answers(); err != nil {
		return err
	}
	select {}
}

// A mount's process is killed while one of its threads waits in the kernel for a
// program that waits for the mount.
func TestAKilledMountLetsItsUsersGo(t *testing.T) {
	killStuck(t, "inval_entry", "", func(dir string) error { return os.Remove(filepath.Join(dir, "f")) })
}

// It is killed before it has answered what it asks itself at the start.
func TestAMountKilledAtItsStartLetsItsUsersGo(t *testing.T) {
	killStuck(t, "request_wait_answer", MuteVariable+"=1", func(dir string) error {
		_, err := os.Stat(dir)
		return err
	})
}

// startMount starts this binary to serve a mount, and returns when it says that it does.
func startMount(t *testing.T, dir string, env ...string) *exec.Cmd {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("no FUSE here")
	}
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), env...)
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH) // whatever went wrong, nobody waits any more
		_ = unix.Unmount(dir, unix.MNT_DETACH)
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	if b := make([]byte, 8); func() bool { _, err := out.Read(b); return err != nil || !bytes.HasPrefix(b, []byte("mounted")) }() {
		t.Fatalf("it says %q", b)
	}
	return c
}

// The kernel gives a mount up when nobody has its device open: its guard has not.
func TestAGuardHasNotTheDeviceOpen(t *testing.T) {
	dir := t.TempDir()
	c := startMount(t, dir, StuckVariable+"="+dir)
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", c.Process.Pid))
	guards := 0
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for _, child := range bytes.Fields(children) {
			guards++
			names, _ := filepath.Glob(fmt.Sprintf("/proc/%s/fd/*", child))
			for _, name := range names {
				if to, _ := os.Readlink(name); to == "/dev/fuse" {
					t.Errorf("%s is %s", name, to)
				}
			}
		}
	}
	if guards != 1 {
		t.Errorf("%d guards", guards)
	}
}

// A fault of the program ends it: it does not go on with locks that nobody releases.
func TestAPanicEndsTheMount(t *testing.T) {
	dir := t.TempDir()
	c := startMount(t, dir, FaultyVariable+"="+dir)
	err := os.Mkdir(filepath.Join(dir, "d"), 0o755)
	if !errors.Is(err, syscall.ENOTCONN) && !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("who met it is told %v", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("it says that all is well")
		}
	case <-time.After(time.Minute):
		t.Fatal("the mount goes on")
	}
}

// killStuck kills a mount's process as soon as one of its threads waits in a function of
// the kernel, and a program that uses the mount must be told.
func killStuck(t *testing.T, waits, env string, use func(dir string) error) {
	t.Helper()
	dir := t.TempDir()
	c := startMount(t, dir, StuckVariable+"="+dir, env)
	used := make(chan error, 1)
	go func() { used <- use(dir) }()
	tasks := filepath.Join("/proc", strconv.Itoa(c.Process.Pid), "task/*/wchan")
	Soon(t, "one of its threads waits", func() bool {
		names, _ := filepath.Glob(tasks)
		for _, name := range names {
			if b, _ := os.ReadFile(name); bytes.Contains(b, []byte(waits)) {
				return true
			}
		}
		return false
	})
	if err := c.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-used:
		// The kernel says EIO of a request that the process was just taking.
		if !errors.Is(err, syscall.ENOTCONN) && !errors.Is(err, syscall.ECONNABORTED) && !errors.Is(err, syscall.EIO) {
			t.Errorf("who used it is told %v", err)
		}
	case <-time.After(time.Minute):
		t.Fatal("who used it waits for ever")
	}
	if at, err := findMount(dir); err != nil || at == nil {
		t.Errorf("what lies below the mount shows: %v, %v", at, err)
	}
}

// Soon waits until something is so.
func Soon(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); <-time.After(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}
