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

// recordSize is the size of each write to the log file and to the image.
const recordSize = 4096

// record returns the data of a write. It is never zero, so it differs from a hole.
func record(n int) []byte { return bytes.Repeat([]byte{byte(n%255 + 1)}, recordSize) }

// clients are a mount and an attached image that are in use.
type clients struct {
	*harness.Fixture
	mount *harness.Mount

	log      *os.File // is locked, and gets one record at a time
	unsynced *os.File // has a write that was not synced
	deleted  *os.File // has no name
	image    *guest

	logWriter, fileCreator, imageWriter *writer
}

// startClients starts the clients with the binary of f, and waits until they write.
func startClients(f *harness.Fixture) *clients {
	c := &clients{Fixture: f, mount: f.MountVolume("main"), image: attachImage(f)}
	create := func(name string) *os.File {
		file, err := os.Create(filepath.Join(c.mount.Dir, name))
		f.Check(err)
		f.T.Cleanup(func() { file.Close() })
		_, err = file.Write(record(0))
		f.Check(err)
		return file
	}
	c.log, c.unsynced, c.deleted = create("log"), create("unsynced"), create("deleted")
	f.Check(os.Remove(c.deleted.Name()))
	f.Check(unix.FcntlFlock(c.log.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))

	c.logWriter = startWriter(f, func(n int) error {
		_, err := c.log.WriteAt(record(n), int64(n)*recordSize)
		return errors.Join(err, c.log.Sync())
	})
	c.fileCreator = startWriter(f, func(n int) error {
		name := filepath.Join(c.mount.Dir, fmt.Sprint("file-", n))
		return errors.Join(os.WriteFile(name+".new", record(n), 0o644), os.Rename(name+".new", name))
	})
	c.imageWriter = startWriter(f, func(n int) error {
		return c.image.do(fmt.Sprintf("write -f -P %d %d %d", record(n)[0], n*recordSize, recordSize))
	})
	c.awaitProgress()
	return c
}

// awaitProgress waits until each writer has begun and completed a write.
func (c *clients) awaitProgress() {
	c.T.Helper()
	for name, w := range map[string]*writer{"log": c.logWriter, "new files": c.fileCreator, "image": c.imageWriter} {
		want := w.completed.Load() + 2
		c.Eventually("writes to the "+name+" continue", func() bool { return w.stopped() || w.completed.Load() >= want })
		if w.stopped() {
			c.T.Fatalf("write %d to the %s failed: %v", w.completed.Load(), name, w.err)
		}
	}
}

// stopAndVerify stops the writers, and reads their data through these clients and through new ones.
func (c *clients) stopAndVerify(present *harness.Fixture) {
	logged, created, imaged := c.logWriter.stop(c.Fixture), c.fileCreator.stop(c.Fixture), c.imageWriter.stop(c.Fixture)
	c.T.Logf("the clients wrote %d records, %d files and %d blocks", logged, created, imaged)

	data, err := io.ReadAll(io.NewSectionReader(c.deleted, 0, 2*recordSize))
	c.Check(err)
	c.verify("the deleted file", data, 1)
	c.Check(errors.Join(c.deleted.Close(), c.unsynced.Sync(), c.unsynced.Close()))

	second := present.MountVolume("main")
	for _, dir := range []string{c.mount.Dir, second.Dir} {
		for name, records := range map[string]int{"log": logged, "unsynced": 1} {
			data, err := os.ReadFile(filepath.Join(dir, name))
			c.Check(err)
			c.verify(filepath.Join(dir, name), data, records)
		}
		for n := range created {
			name := filepath.Join(dir, fmt.Sprint("file-", n))
			if data, err := os.ReadFile(name); err != nil || !bytes.Equal(data, record(n)) {
				c.T.Errorf("wrong data in %s: %d bytes, error %v", name, len(data), err)
			}
		}
	}
	c.verifyLock(second)

	for n := range imaged {
		c.Check(c.image.do(fmt.Sprintf("read -P %d %d %d", record(n)[0], n*recordSize, recordSize)))
	}
	c.Check(c.image.flushAndQuit())
	exported := filepath.Join(c.Dir, "exported")
	present.Ashlar("image", "export", "vm", exported)
	data, err = os.ReadFile(exported)
	c.Check(err)
	c.verify("the image", bytes.TrimRight(data, "\x00"), imaged)
}

// verify checks that data consists of a number of records.
func (c *clients) verify(name string, data []byte, records int) {
	c.T.Helper()
	if len(data) != records*recordSize {
		c.T.Errorf("wrong data in %s: got %d bytes, want %d", name, len(data), records*recordSize)
		return
	}
	for n := range records {
		if !bytes.Equal(data[n*recordSize:][:recordSize], record(n)) {
			c.T.Errorf("wrong data in record %d of %s", n, name)
		}
	}
}

// verifyLock checks that the log's lock excludes another mount until the log is closed.
func (c *clients) verifyLock(other *harness.Mount) {
	file, err := os.OpenFile(filepath.Join(other.Dir, "log"), os.O_RDWR, 0)
	c.Check(err)
	defer file.Close()
	lock := func() error { return unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) }
	if err := lock(); !errors.Is(err, unix.EAGAIN) {
		c.T.Errorf("locking the locked file on another mount: got %v, want EAGAIN", err)
	}
	c.Check(c.log.Close())
	harness.EventuallySucceeds(c.T, "the lock is released", lock)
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

// guest is a qemu-io process that uses an attached image, as a virtual machine does.
type guest struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

// attachImage creates the image "vm", attaches it with a hypervisor's key, and connects a guest.
func attachImage(f *harness.Fixture) *guest {
	key := filepath.Join(f.Dir, "hypervisor.toml")
	f.Ashlar("image", "create", "vm", "--size", "64MiB")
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

	options := "driver=raw,file.driver=nbd,file.reconnect-delay=60,file.server.type=unix,file.server.path=" + attached.Socket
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
		return fmt.Errorf("wrong data in the image: %s", out)
	case strings.Contains(out, "failed"):
		return errors.New(out)
	}
	return err
}

// flushAndQuit returns the result of a flush, which qemu-io reports only in its exit status.
func (g *guest) flushAndQuit() error { return errors.Join(g.do("flush"), g.in.Close(), g.cmd.Wait()) }
