// Package device is a disk that fails when it is told to: a file system on a
// block device of our own, mounted like any other, under which requests fail or
// hang, and whose power is lost.
//
//	page cache ── ext4, XFS or btrfs ── loop device ── FUSE ── a process of its own
//
// A loop device hands each request to the file that is behind it, and a flush as
// fsync (lo_req_flush in drivers/block/loop.c), so the process sees what the file
// system asks of its disk. It has what a disk has: a medium, and a cache of what was
// written since the last flush, of which any part may be on the medium when the power
// goes (store.go).
//
// That process is apart, so that no thread of the kernel that waits for it ever
// waits for the program that uses this package. It is the same binary, begun anew
// (init in serve.go), and listens on a pipe. When its owner ends, in whichever way, it lets
// go of everything: it answers what hangs, thaws, unmounts, and detaches the loop device.
//
// It needs root, loop devices, and the file system's mkfs (scripts/deps.sh); Missing
// says what is not there. Mounts that others make of the same namespace are copies:
// while a process elsewhere has one, the file system is not unmounted, and Unmount
// says so.
//
// Locks: store.mu and gate.mu are leaves; server.mu is above both. What a Device
// leaves in its directory is the disk's content, which can be mounted again.
package device

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// FileSystems are those that a device can have.
var FileSystems = []string{"ext4", "xfs", "btrfs"}

// SizeDefault is how large a device is if nothing is said. It takes no room until
// it is written to.
const SizeDefault = 1 << 30

// Options say what a device is like.
type Options struct {
	FileSystem string // one of FileSystems
	Size       int64  // in bytes; 0: SizeDefault
	// Target is where it is mounted, a directory; "": mnt in the device's own.
	Target string
}

// Fault is what happens to requests from now on.
type Fault struct {
	Reads, Writes, Flushes bool
	// Hang: they are not answered until the fault is over; otherwise they fail with EIO.
	Hang bool
	// Times is how many are hit, 0 for all.
	Times int
}

// Device is a mounted disk.
type Device struct {
	dir    string
	target string
	cmd    *exec.Cmd
	rpc    *rpc.Client
	ended  chan error
}

// Missing says why there can be no such device on this machine; nil: there can be.
func Missing(fileSystem string) error {
	if !slices.Contains(FileSystems, fileSystem) {
		return fmt.Errorf("no file system %q; there are %s", fileSystem, strings.Join(FileSystems, ", "))
	}
	if os.Geteuid() != 0 {
		return errors.New("a device needs root")
	}
	for _, name := range []string{loopControl, "/dev/fuse"} {
		if _, err := os.Stat(name); err != nil {
			return fmt.Errorf("a device needs loop devices and FUSE: %w", err)
		}
	}
	if _, err := exec.LookPath("mkfs." + fileSystem); err != nil {
		return fmt.Errorf("%w; scripts/deps.sh installs it", err)
	}
	return nil
}

// New makes a device, with what it is made of in a directory, and mounts it.
func New(dir string, o Options) (*Device, error) {
	if err := Missing(o.FileSystem); err != nil {
		return nil, err
	}
	if o.Size == 0 {
		o.Size = SizeDefault
	}
	if o.Target == "" {
		o.Target = filepath.Join(dir, "mnt")
	}
	var err error
	if o.Target, err = filepath.Abs(o.Target); err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	for _, d := range []string{dir, o.Target} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, err
		}
	}
	d := &Device{dir: dir, target: o.Target, ended: make(chan error, 1)}
	if err := d.start(&o); err != nil {
		return nil, err
	}
	if err := errors.Join(d.call("Format"), d.call("Mount")); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// ForTest makes a device for a test, which is skipped where there can be none, and
// takes it down after it.
func ForTest(t testing.TB, fileSystem string) *Device {
	t.Helper()
	if err := Missing(fileSystem); err != nil {
		t.Skip(err)
	}
	d, err := New(t.TempDir(), Options{FileSystem: fileSystem})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// start starts the process and connects with it.
func (d *Device) start(o *Options) error {
	arg, err := json.Marshal(o)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(d.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	d.cmd = exec.Command("/proc/self/exe")
	d.cmd.Args = []string{processName, d.dir, string(arg)}
	d.cmd.Stderr = log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM} // what ends its owner's group is not for it
	in, err := d.cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	started := make(chan error)
	go d.run(started)
	d.rpc = rpc.NewClient(pipes{out, in})
	return <-started
}

// run runs the process from a thread that does nothing else. A process that is killed
// while a thread of it waits for the device keeps its pipes open until that is answered;
// the signal comes when the thread ends that began the process (prctl(2),
// PR_SET_PDEATHSIG), which is at once.
func (d *Device) run(started chan<- error) {
	runtime.LockOSThread()
	err := d.cmd.Start()
	started <- err
	if err == nil {
		d.ended <- d.cmd.Wait()
	}
}

// pipes are the two ends that one side has.
type pipes struct {
	io.ReadCloser
	out io.WriteCloser
}

func (p pipes) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p pipes) Close() error                { return errors.Join(p.out.Close(), p.ReadCloser.Close()) }

func (d *Device) call(method string) error { return d.ask(method, 0, new(int)) }

func (d *Device) ask(method string, args, reply any) error {
	if err := d.rpc.Call(service+"."+method, args, reply); err != nil {
		return fmt.Errorf("device in %s: %s: %w", d.dir, strings.ToLower(method), err)
	}
	return nil
}

// Path is where the device is mounted.
func (d *Device) Path() string { return d.target }

// Break lets requests fail or hang, until Mend. Faults add up; the first that
// concerns a request decides.
func (d *Device) Break(f Fault) error { return d.ask("Break", f, new(int)) }

// Mend ends the faults of requests, and those that hang are answered. It returns how
// many requests were hit since the last time.
func (d *Device) Mend() (hit int, err error) {
	err = d.ask("Mend", 0, &hit)
	return hit, err
}

// Hit is how many requests were hit since the last Mend.
func (d *Device) Hit() (n int, err error) {
	err = d.ask("Hit", 0, &n)
	return n, err
}

// Flushes is how many flushes the file system sent.
func (d *Device) Flushes() (n int, err error) {
	err = d.ask("Flushes", 0, &n)
	return n, err
}

// Shutdown ends the file system as an error of its log does: nothing is written any
// more, and every operation fails, until it is mounted again. Btrfs, which cannot be
// told to, is given such an error.
func (d *Device) Shutdown() error { return d.call("Shutdown") }

// Freeze lets every change of the file system wait, until Thaw.
func (d *Device) Freeze() error { return d.call("Freeze") }

// Thaw ends Freeze. A file system that is not frozen does not mind.
func (d *Device) Thaw() error { return d.call("Thaw") }

// Forget drops what the page cache has of files, so that they are read from the disk.
func (d *Device) Forget() error { return d.call("Forget") }

// Fill takes all room that is left, until Empty.
func (d *Device) Fill() error { return d.call("Fill") }

// Empty gives back what Fill took.
func (d *Device) Empty() error { return d.call("Empty") }

// Cut takes the power away. What was written since the last flush is on the medium
// or not, sector by sector, as the seed says; every request fails from then on. Mount
// brings the power back. Processes that had files open there have to be dead, or
// treat what they were told before as all that they know.
func (d *Device) Cut(seed uint64) error { return d.ask("Cut", seed, new(int)) }

// Unmount unmounts the file system. What it could not write is lost, and nobody is
// told. It fails while files are open.
func (d *Device) Unmount() error { return d.call("Unmount") }

// Mount mounts the file system, anew if it is mounted, as an administrator would
// who finds it broken.
func (d *Device) Mount() error { return d.call("Mount") }

// closeTimeout is how long the process may take to let go of everything.
const closeTimeout = 60 * time.Second

// Close takes the device down, whatever state it is in.
func (d *Device) Close() error {
	_ = d.rpc.Close() // the process sees the end of the pipe
	late := time.AfterFunc(closeTimeout, func() { _ = d.cmd.Process.Kill() })
	defer late.Stop()
	if err := <-d.ended; err != nil {
		for _, dir := range []string{d.target, filepath.Join(d.dir, servedName)} {
			_ = syscall.Unmount(dir, syscall.MNT_DETACH) // it may be gone already
		}
		log, _ := os.ReadFile(filepath.Join(d.dir, "log"))
		return fmt.Errorf("device in %s: %w: %s", d.dir, err, log)
	}
	return nil
}
