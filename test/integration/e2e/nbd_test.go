//go:build integration

package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

// serveNBD starts `nbd serve` and returns it once it takes connections.
func (c *cluster) serveNBD(args ...string) *exec.Cmd {
	c.T.Helper()
	cmd := c.Command(c.Ctx, append([]string{"nbd", "serve"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.StdoutPipe()
	c.Check(err)
	c.Check(cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "serving ") {
		_ = cmd.Wait()
		c.T.Fatalf("nbd serve says %q: %v\n%s", line, err, errs.Bytes())
	}
	return cmd
}

// tool runs a program that must succeed.
func (c *cluster) tool(name string, args ...string) string {
	c.T.Helper()
	out, err := exec.CommandContext(c.Ctx, name, args...).CombinedOutput()
	if err != nil {
		c.T.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// qemuIO is a qemu that has an image open, and tries for a minute to connect again.
type qemuIO struct {
	c   *cluster
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func (c *cluster) qemuIO(socket, export string) *qemuIO {
	c.T.Helper()
	q := &qemuIO{c: c, cmd: exec.CommandContext(c.Ctx, "qemu-io", "--image-opts",
		"driver=nbd,server.type=unix,server.path="+socket+",export="+export+",reconnect-delay=60")}
	in, err := q.cmd.StdinPipe()
	c.Check(err)
	out, err := q.cmd.StdoutPipe()
	c.Check(err)
	q.in, q.out = in, bufio.NewReader(out)
	c.Check(q.cmd.Start())
	return q
}

// write fills 64 KiB and returns when that was answered.
func (q *qemuIO) write(value, mib int) {
	q.c.T.Helper()
	_, err := fmt.Fprintf(q.in, "write -P %d %dM 64k\n", value, mib)
	q.c.Check(err)
	for said := ""; ; {
		line, err := q.out.ReadString('\n')
		said += line
		if err != nil || strings.Contains(line, "failed") {
			q.c.T.Fatalf("qemu-io: %v: %s", err, said)
		}
		if strings.Contains(line, "wrote 65536/65536") {
			return
		}
	}
}

// Images over NBD: qemu writes and reads them, they are owned while they are used,
// and a client goes on when the server was killed, or was silent until its session
// was lost.
func TestQemuUsesImagesOverNBD(t *testing.T) {
	harness.Require(t, "qemu-img", "qemu-io")
	c := start(t)
	defer func() {
		for _, f := range c.closers {
			f()
		}
	}()
	a := c.sdk("a")
	_, err := a.CreateImage(c.Ctx, "disk", client.CreateImage{Size: 64 << 20})
	c.Check(err)
	raw := filepath.Join(c.Dir, "raw")
	c.Check(os.WriteFile(raw, bytes.Repeat([]byte("0123456789abcdef"), 5<<20/16), 0o600))
	c.Check(os.Truncate(raw, 64<<20))
	socket := filepath.Join(c.Dir, "nbd")
	uri := "nbd+unix:///disk?socket=" + socket

	server := c.serveNBD("disk", "--socket", socket)
	c.tool("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", raw, uri)
	c.tool("qemu-img", "compare", "-f", "raw", "-F", "raw", raw, uri)
	if m := c.tool("qemu-img", "map", "--output=json", "-f", "raw", uri); !strings.Contains(m, `"length": 5242880,`) {
		t.Errorf("the first 5 MiB are all there is: %s", m)
	}

	q := c.qemuIO(socket, "disk")
	q.write(7, 32)
	if _, err := a.OpenImage(c.Ctx, "disk", client.OpenImage{}); !errors.Is(err, ashlar.Busy) {
		t.Errorf("a client has it, and another may write: %v", err)
	}
	c.Check(server.Process.Kill())
	_ = server.Wait()
	server = c.serveNBD("disk", "--socket", socket)
	q.write(8, 33)

	c.Check(server.Process.Signal(syscall.SIGSTOP))
	c.Eventually("the server's session is lost, and what it owned", func() bool {
		all, err := a.Locks(c.Ctx)
		return err == nil && !slices.ContainsFunc(all, func(l client.LockStatus) bool { return strings.HasPrefix(l.Name, "image/") })
	})
	c.Check(server.Process.Signal(syscall.SIGCONT))
	q.write(9, 34)
	c.Check(q.in.Close())
	c.Check(q.cmd.Wait())

	c.Check(server.Process.Signal(syscall.SIGTERM))
	c.Check(server.Wait())
	i := c.open(a, "disk", client.OpenImage{}) // it was given up
	for value, mib := range map[byte]uint64{7: 32, 8: 33, 9: 34} {
		c.is(i, mib<<20, bytes.Repeat([]byte{value}, 64<<10))
	}
	c.Check(i.Close(c.Ctx))
}
