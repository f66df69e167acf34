//go:build integration

package released

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/tools/attach"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	recordSize = 4096     // the size of each write to a disk
	diskSize   = 64 << 20 // the size of the image, and of each open file
)

// record returns the data of a write. It is never zero, so it differs from a hole.
func record(n int) []byte { return bytes.Repeat([]byte{byte(n%255 + 1)}, recordSize) }

// clients are a mount and an attached image that are in use.
//
// Only other processes use the mount while the cluster is paused. If this process had a file open there,
// it could not start the nodes, because each child flushes the inherited files when it executes a program.
type clients struct {
	*harness.Fixture
	mount *harness.Mount

	locked   *guest // has a lock on its file, and writes to it
	unsynced *guest // has made a write that it has not synced
	deleted  *guest // has a file without a name
	image    *guest

	fileWriter, fileCreator, imageWriter *writer
}

// startClients starts the clients with the binary of f, and waits until they write.
func startClients(f *harness.Fixture) *clients {
	c := &clients{Fixture: f, mount: f.MountVolume("main"), image: attachImage(f)}
	open := func(name string) *guest {
		path := filepath.Join(c.mount.Dir, name)
		f.Check(errors.Join(os.WriteFile(path, nil, 0o644), os.Truncate(path, diskSize)))
		g := startGuest(f, "driver=raw,file.driver=file,file.locking=on,file.filename="+path)
		f.Check(g.access("write", 0))
		return g
	}
	c.locked, c.unsynced, c.deleted = open("locked"), open("unsynced"), open("deleted")
	f.Check(os.Remove(filepath.Join(c.mount.Dir, "deleted")))

	c.fileWriter = startWriter(f, func(n int) error { return c.locked.access("write -f", n) })
	c.imageWriter = startWriter(f, func(n int) error { return c.image.access("write -f", n) })
	c.fileCreator = startWriter(f, func(n int) error {
		return harness.Exec(f.Ctx, "sh", "-c", `cd "$0" && printf "$1" >new && mv new "file-$1"`, c.mount.Dir, fmt.Sprint(n))
	})
	c.awaitProgress()
	return c
}

// awaitProgress waits until each writer has begun and completed a write.
func (c *clients) awaitProgress() {
	c.T.Helper()
	for name, w := range map[string]*writer{"locked file": c.fileWriter, "new files": c.fileCreator, "image": c.imageWriter} {
		want := w.completed.Load() + 2
		c.Eventually("writes to the "+name+" continue", func() bool { return w.stopped() || w.completed.Load() >= want })
		if w.stopped() {
			c.T.Fatalf("write %d to the %s failed: %v", w.completed.Load(), name, w.err)
		}
	}
}

// stopAndVerify stops the writers, and reads their data through these clients and through new ones.
func (c *clients) stopAndVerify(present *harness.Fixture) {
	written, created, imaged := c.fileWriter.stop(c.Fixture), c.fileCreator.stop(c.Fixture), c.imageWriter.stop(c.Fixture)
	c.T.Logf("the clients made %d writes to the file, %d new files and %d writes to the image", written, created, imaged)

	second := present.MountVolume("main")
	locked := filepath.Join(second.Dir, "locked")
	if err := tryLock(locked); !errors.Is(err, unix.EAGAIN) {
		c.T.Errorf("locking the locked file on another mount: got %v, want EAGAIN", err)
	}
	for g, records := range map[*guest]int{c.locked: written, c.unsynced: 1, c.deleted: 1, c.image: imaged} {
		for n := range records {
			c.Check(g.access("read", n))
		}
		c.Check(g.flushAndQuit())
	}
	harness.EventuallySucceeds(c.T, "the lock is released", func() error { return tryLock(locked) })

	c.verifyDisk(locked, written)
	c.verifyDisk(filepath.Join(second.Dir, "unsynced"), 1)
	for n := range created {
		name := filepath.Join(second.Dir, fmt.Sprint("file-", n))
		if data, err := os.ReadFile(name); err != nil || string(data) != fmt.Sprint(n) {
			c.T.Errorf("wrong data in %s: got %q and the error %v", name, data, err)
		}
	}
	exported := filepath.Join(c.Dir, "exported")
	present.Ashlar("image", "export", "vm", exported)
	c.verifyDisk(exported, imaged)
}

// verifyDisk checks that a file has a number of records, followed by zeros.
func (c *clients) verifyDisk(path string, records int) {
	c.T.Helper()
	got, err := os.ReadFile(path)
	c.Check(err)
	want := make([]byte, diskSize)
	for n := range records {
		copy(want[n*recordSize:], record(n))
	}
	if !bytes.Equal(got, want) {
		c.T.Errorf("wrong data in %s, which should have %d records", path, records)
	}
}

// tryLock acquires and releases a write lock on a whole file.
func tryLock(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}

// writer makes numbered writes in the background, until one fails.
type writer struct {
	completed atomic.Int64
	cancel    context.CancelFunc
	done      chan struct{}
	err       error // valid after done is closed
}

func startWriter(f *harness.Fixture, write func(n int) error) *writer {
	ctx, cancel := context.WithCancel(f.Ctx)
	w := &writer{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for n := 0; ctx.Err() == nil; n++ {
			if w.err = write(n); w.err != nil {
				return
			}
			w.completed.Add(1)
			harness.Elapse(ctx, 50*time.Millisecond) // limits the amount of data
		}
	}()
	return w
}

func (w *writer) stopped() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// stop returns the number of writes, which must all have succeeded.
func (w *writer) stop(f *harness.Fixture) int {
	f.T.Helper()
	w.cancel()
	f.Eventually("the last write returns", w.stopped)
	f.Check(w.err)
	return int(w.completed.Load())
}

// guest is a qemu-io process that uses an image or a file as its disk, as a virtual machine does.
type guest struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

// attachImage creates the image "vm", attaches it with a hypervisor's key, and connects a guest.
func attachImage(f *harness.Fixture) *guest {
	key := filepath.Join(f.Dir, "hypervisor.toml")
	f.Ashlar("image", "create", "vm", "--size", fmt.Sprint(diskSize))
	f.Ashlar("key", "create", "hypervisor", "--images", "default", "--output", key)
	host := &harness.Fixture{Cluster: f.As(key), T: f.T, Ctx: context.WithoutCancel(f.Ctx)}
	host.Env = []string{attach.EnvDir + "=" + filepath.Join(f.Dir, "attached")}
	var attached struct{ Socket, Log string }
	host.JSON(&attached, "image", "attach", "vm")
	f.T.Cleanup(func() {
		if f.T.Failed() {
			f.T.Log(harness.Tail(attached.Log))
		}
		host.Ashlar("image", "detach", "vm", "--force")
	})
	return startGuest(f, "driver=raw,file.driver=nbd,file.reconnect-delay=60,file.server.type=unix,file.server.path="+attached.Socket)
}

// startGuest opens the disk that QEMU's block options describe.
func startGuest(f *harness.Fixture, options string) *guest {
	g := &guest{cmd: exec.CommandContext(f.Ctx, "qemu-io", "--cache=writeback", "--image-opts", options)}
	out, err := g.cmd.StdoutPipe()
	f.Check(err)
	g.out = bufio.NewReader(out)
	g.in, err = g.cmd.StdinPipe()
	f.Check(err)
	f.Check(g.cmd.Start())
	f.Check(g.awaitPrompt())
	return g
}

// access writes or verifies record n. The verb is "read", "write", or "write -f" for a durable write.
func (g *guest) access(verb string, n int) error {
	return g.do(fmt.Sprintf("%s -P %d %d %d", verb, record(n)[0], n*recordSize, recordSize))
}

// do runs a command of qemu-io.
func (g *guest) do(command string) error {
	if _, err := fmt.Fprintln(g.in, command); err != nil {
		return err
	}
	return g.awaitPrompt()
}

func (g *guest) awaitPrompt() error {
	out, err := g.out.ReadString('>')
	switch {
	case strings.Contains(out, "verification failed"):
		return fmt.Errorf("wrong data: %s", out)
	case strings.Contains(out, "failed"):
		return errors.New(out)
	}
	return err
}

// flushAndQuit returns the result of a flush, which qemu-io reports only in its exit status.
func (g *guest) flushAndQuit() error { return errors.Join(g.do("flush"), g.in.Close(), g.cmd.Wait()) }
