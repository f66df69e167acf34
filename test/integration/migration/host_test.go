//go:build integration

package migration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/tools/attach"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// host is a hypervisor that has attached the image "vm", with a key that can only use images.
type host struct {
	*harness.Fixture
	attach.Attachment
	dir, key string
}

// twoHosts starts a cluster with the image "vm", which holds the guest.
func twoHosts(t *testing.T) (f *harness.Fixture, a, b *host) {
	harness.Require(t, "qemu-system-x86_64", "qemu-io", "as", "ld")
	f = harness.StartFixture(t)
	raw, key := filepath.Join(f.Dir, "guest"), filepath.Join(f.Dir, "key.toml")
	f.Check(harness.Exec(f.Ctx, "as", "--32", "-o", raw+".o", "testdata/guest.s"))
	f.Check(harness.Exec(f.Ctx, "ld", "-m", "elf_i386", "-Ttext=0x7c00", "-e", "0x7c00", "--oformat=binary", "-o", raw, raw+".o"))
	f.Check(os.Truncate(raw, 16<<20))
	f.Ashlar("image", "import", raw, "vm")
	f.Ashlar("key", "create", "hosts", "--images", "default", "--output", key)
	newHost := func(name string) *host {
		h := &host{Fixture: f, dir: filepath.Join(f.Dir, name), key: key}
		h.attach()
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(harness.Tail(h.Log))
			}
			h.image("detach", "vm", "--force")
		})
		return h
	}
	return f, newHost("a"), newHost("b")
}

// tryImage runs a subcommand of `ashlar image` on the host.
func (h *host) tryImage(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.HangTimeout)
	defer cancel()
	cmd := h.As(h.key).Command(ctx, append([]string{"image"}, args...)...)
	cmd.Env = append(cmd.Environ(), attach.EnvDir+"="+h.dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("image %v: %w: %s", args, err, out)
	}
	return string(out), err
}

func (h *host) image(args ...string) string {
	h.T.Helper()
	out, err := h.tryImage(args...)
	h.Check(err)
	return out
}

func (h *host) refuses(message string, args ...string) {
	h.T.Helper()
	if out, err := h.tryImage(args...); err == nil || !strings.Contains(out, message) {
		h.T.Fatalf("image %v: %v: %q, want %q", args, err, out, message)
	}
}

// attach also refreshes h.Attachment.
func (h *host) attach() {
	h.T.Helper()
	h.Check(json.Unmarshal([]byte(h.image("attach", "vm", "-json")), &h.Attachment))
}

func (h *host) killServer() {
	h.T.Helper()
	h.attach()
	h.Check(syscall.Kill(h.PID, syscall.SIGKILL))
	h.awaitListed("stopped")
}

func (h *host) awaitListed(word string) {
	h.T.Helper()
	h.Eventually("the attachments show "+word, func() bool { return strings.Contains(h.image("attachments"), word) })
}

// awaitOwner waits until the host's server does or does not own the image.
func (h *host) awaitOwner(owns bool) {
	h.T.Helper()
	h.Eventually(fmt.Sprint("the server's ownership is ", owns), func() bool {
		var info struct{ Owner string }
		h.JSON(&info, "image", "info", "vm")
		return strings.HasSuffix(info.Owner, fmt.Sprint(":", h.PID)) == owns
	})
}

// blockOptions are QEMU's options for the attached image.
func (h *host) blockOptions() string {
	return "driver=raw,file.driver=nbd,file.reconnect-delay=60,file.server.type=unix,file.server.path=" + h.Socket
}
