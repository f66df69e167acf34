//go:build integration

package migration

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// shell is a qemu-io process: a client that sends only the requests of the test.
type shell struct {
	*host
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func (h *host) connect() *shell {
	s := &shell{host: h, cmd: exec.CommandContext(h.Ctx, "qemu-io", "--cache=writeback", "--image-opts", h.blockOptions())}
	out, err := s.cmd.StdoutPipe()
	h.Check(err)
	s.in, err = s.cmd.StdinPipe()
	h.Check(err)
	s.out = bufio.NewReader(out)
	h.Check(s.cmd.Start())
	h.T.Cleanup(s.kill)
	s.untilPrompt()
	return s
}

func (s *shell) untilPrompt() string {
	s.T.Helper()
	out, err := s.out.ReadString('>')
	s.Check(err)
	return out
}

func (s *shell) expect(failure bool, command string) {
	s.T.Helper()
	fmt.Fprintln(s.in, command)
	if out := s.untilPrompt(); strings.Contains(out, "failed") != failure {
		s.T.Fatalf("%s: %s", command, out)
	}
}

func (s *shell) does(command string)  { s.T.Helper(); s.expect(false, command) }
func (s *shell) fails(command string) { s.T.Helper(); s.expect(true, command) }

// flushAndQuit returns the result of a flush, which qemu-io reports only in its exit status.
func (s *shell) flushAndQuit() error {
	s.does("flush")
	s.in.Close()
	return s.cmd.Wait()
}

func (s *shell) kill() {
	s.cmd.Process.Kill()
	s.cmd.Wait()
}

func TestReadersAndOlderClientsDoNotTakeAnImageOver(t *testing.T) {
	f, a, b := twoHosts(t)
	oldest, writer, reader := b.connect(), a.connect(), b.connect()
	for n := range 3 {
		writer.does(fmt.Sprintf("write -P %d 0 4k", n))
		reader.does(fmt.Sprintf("read -P %d 0 4k", n))
		f.Ashlar("image", "snapshot", "create", fmt.Sprint("vm@s", n))
	}
	f.Check(reader.flushAndQuit())
	oldest.fails("write -P 9 0 4k") // like a guest that hung before its first write, and was started elsewhere
	if _, err := f.Try("lock", "run", "--timeout", "1s", "image/"+a.UUID, "--", "true"); err == nil {
		t.Error("an ordinary request got the image's lock")
	}
	if writer.does("read -P 2 0 4k"); len(a.takeovers()) != 1 {
		t.Error("the writer has released the image")
	}

	// An idle client has no connection after a restart, but still uses the image.
	a.image("reattach", "vm")
	a.attach()
	a.awaitOwner(true)
	a.refuses("(qemu-io) uses", "detach", "vm")
	a.refuses("(qemu-io) uses", "attach", "vm", "--read-only")

	reader = b.connect()
	writer.kill()
	a.awaitOwner(false)
	f.Ashlar("image", "snapshot", "rollback", "vm@s1", "--force")
	reader.fails("write -P 9 0 4k")
	writer = a.connect()
	writer.does("read -P 1 0 4k")
	writer.does("write 0 4k")
}

func TestASecondStartDoesNotTakeTheImage(t *testing.T) {
	_, a, b := twoHosts(t)
	running := a.boot()
	b.refuses("is in use by", "attach", "vm", "--unused")
	second := []*shell{a.connect(), b.connect()}
	for _, s := range second {
		s.fails("write -P 9 512 512")
		running.progresses(ring)
	}
	running.stop(syscall.SIGTERM)
	a.awaitOwner(false)
	for _, s := range second {
		s.fails("write -P 9 512 512") // it may have cached blocks that the guest has changed
	}
	b.image("attach", "vm", "--unused")
	b.boot().progresses(ring)
}

func TestAnAttachmentBelongsToOneImage(t *testing.T) {
	f, a, b := twoHosts(t)
	old := a.connect()
	f.Ashlar("image", "delete", "vm")
	f.Ashlar("image", "create", "vm", "--size", "16MiB")
	old.fails("write -P 9 0 4k")
	a.refuses("serves another image", "attach", "vm")
	old.kill()

	var callers sync.WaitGroup
	var outputs [4]string
	for n := range outputs {
		callers.Go(func() { outputs[n], _ = a.tryImage("attach", "vm", "-json") })
	}
	callers.Wait()
	if want := a.image("attach", "vm", "-json"); outputs != [4]string{want, want, want, want} {
		t.Errorf("concurrent calls return %q", outputs)
	}
	a.connect().does("read -P 0 0 4k")

	a.refuses("image list", "attach", "missing")
	a.refuses("not a socket", "attach", "vm", "--socket", a.key)
	b.refuses("another server is listening", "attach", "vm", "--socket", a.Socket)
	a.connect().does("write 0 4k")
	f.Eventually("the server of the deleted image has exited", func() bool {
		_, err := os.Stat(b.Socket)
		return err != nil && !strings.Contains(b.image("attachments"), "vm.sock")
	})
}

func TestAFlushReportsTheLossOfWritesThroughAKilledServer(t *testing.T) {
	harness.Require(t, harness.Root, "unshare")
	f, a, _ := twoHosts(t)
	for _, powerLoss := range []bool{false, true} {
		s := a.connect()
		s.does("write -P 7 0 4k")
		if a.killServer(); powerLoss {
			rebootNodes(f)
		}
		a.attach()
		a.awaitOwner(true)
		a.image("reattach") // neither a clean stop nor another client may use up the report
		f.Check(a.connect().flushAndQuit())
		if !powerLoss {
			s.does("read -P 7 0 4k")
		}
		if err := s.flushAndQuit(); (err != nil) != powerLoss {
			t.Errorf("power loss: %v, but the flush returns %v", powerLoss, err)
		}
	}
}

// rebootNodes kills all nodes, and starts them with another boot ID.
func rebootNodes(f *harness.Fixture) {
	nodes, id := []string{"n1", "n2", "n3"}, filepath.Join(f.Dir, "boot_id")
	f.Check(os.WriteFile(id, []byte("another boot\n"), 0o644))
	for _, verb := range []string{"pause", "kill"} {
		for _, n := range nodes {
			f.Dev(verb, n)
		}
	}
	for _, n := range nodes {
		f.Check(harness.Exec(f.Ctx, "unshare", "--mount", "sh", "-c", `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`,
			id, f.Binary, "dev", "start", "--dir", filepath.Dir(f.ClientFile()), n))
	}
	f.AwaitRedundancy()
}

func TestTheLimitsOfAnImageApplyToAConnectedClient(t *testing.T) {
	f, a, _ := twoHosts(t)
	s := a.connect()
	slow := func() bool {
		began := time.Now()
		for range 4 {
			s.does("write 0 64k")
			s.does("read 0 64k")
		}
		return time.Since(began) > 900*time.Millisecond
	}
	for flag, fivePerSecond := range map[string]string{"--iops": "5", "--bandwidth": "320KiB"} {
		f.Ashlar("image", "limit", "vm", flag, fivePerSecond, "--burst", "1ms")
		f.Eventually("the limit applies", slow)
		f.Check(s.flushAndQuit())
		if s = a.connect(); !slow() {
			t.Errorf("%s does not apply to a new client", flag)
		}
		f.Ashlar("image", "limit", "vm", flag, "0")
		f.Eventually("the limit is gone", func() bool { return !slow() })
	}
}

func TestRaisingALimitEndsTheDelayOfARequest(t *testing.T) {
	f, a, _ := twoHosts(t)
	f.Ashlar("image", "limit", "vm", "--bandwidth", "1")
	s, raw := a.connect(), filepath.Join(f.Dir, "raw")
	s.does("aio_write -P 7 0 64k")
	f.Eventually("the write has landed", func() bool {
		f.Check(os.RemoveAll(raw))
		f.Ashlar("image", "export", "vm", raw)
		data, err := os.ReadFile(raw)
		return err == nil && data[0] == 7
	})
	f.Ashlar("image", "limit", "vm", "--bandwidth", "100MiB")
	f.Check(s.flushAndQuit())
}

func TestAttachingAgainReplacesARevokedKey(t *testing.T) {
	f, a, _ := twoHosts(t)
	for _, name := range []string{"first", "second"} {
		f.Check(os.Remove(a.key))
		f.Ashlar("key", "create", name, "--images", "default", "--output", a.key)
		if name == "first" {
			a.image("reattach")
		}
	}
	f.Ashlar("key", "revoke", "first")
	a.attach()
	a.connect().does("write 0 4k")
}

func TestAFailedReattachNamesTheSkippedImages(t *testing.T) {
	f, a, _ := twoHosts(t)
	f.Ashlar("image", "create", "web", "--size", "16MiB")
	a.image("attach", "web")
	defer a.image("detach", "web")
	f.Check(os.Remove(a.key))
	a.refuses("skipped default/web", "reattach")
	a.refuses("skipped default/web", "reattach", "-json")
}

func TestAnAttachmentInUseSwitchesToAnotherClientFile(t *testing.T) {
	f, a, _ := twoHosts(t)
	s, file := a.connect(), filepath.Join(f.Dir, "new.toml")
	s.does("write 0 4k")
	f.Ashlar("key", "create", "new", "--images", "default", "--output", file)
	a.refuses("first repeat `ashlar image attach`", "reattach", "--cluster", file)
	if out := a.image("attach", "vm", "--cluster", file); !strings.Contains(out, "keeps its old key") {
		t.Errorf("no warning before the restart: %s", out)
	}
	a.image("reattach", "--cluster", file)
	if out := a.image("attach", "vm", "--cluster", file); strings.Contains(out, "warning") {
		t.Errorf("a warning after the restart: %s", out)
	}
	f.Ashlar("key", "revoke", "hosts")
	s.does("write 0 4k")
}
