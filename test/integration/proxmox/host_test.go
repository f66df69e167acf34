//go:build integration

package proxmox

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// The ID of the storage, and the size of a new disk.
const (
	storage  = "ashlar"
	diskSize = 8 << 20
)

// config is the storage's section of storage.cfg.
var config = map[string]any{"type": "ashlar", "pool": "vms"}

// host is a hypervisor with its own attachments.
type host struct {
	*harness.Fixture
	dir string
	api int // the version of the storage API
}

func newHost(t *testing.T, cluster *harness.Fixture) *host {
	h := &host{Fixture: &harness.Fixture{Cluster: cluster.Cluster, T: t, Ctx: cluster.Ctx}, api: 15}
	var err error
	h.dir, err = os.MkdirTemp(cluster.Dir, "h")
	h.Check(err)
	t.Cleanup(func() {
		for _, a := range h.attachments() {
			h.must(h.Binary, "image", "detach", a.Image, "--socket", a.Socket, "--force")
		}
	})
	return h
}

// run runs a program in the minimal environment of a Proxmox VE service.
func (h *host) run(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(h.Ctx), harness.HangTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"PATH=" + filepath.Dir(h.Binary) + ":/usr/bin", "ASHLAR_ATTACH_DIR=" + filepath.Join(h.dir, "attached")}
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s failed: %w: %s%s", program, err, &stderr, out)
	}
	return string(out), err
}

func (h *host) must(program string, args ...string) string {
	h.T.Helper()
	out, err := h.run(program, args...)
	h.Check(err)
	return out
}

type attachment struct {
	Image, Socket string
	PID           int
}

func (h *host) attachments() (all []attachment) {
	h.T.Helper()
	h.Check(json.Unmarshal([]byte(h.must(h.Binary, "image", "attachments", "-json")), &all))
	return all
}

func (h *host) encode(value any) string {
	h.T.Helper()
	text, err := json.Marshal(value)
	h.Check(err)
	return string(text)
}

// try calls a method of the plugin, and returns its results as a JSON array.
func (h *host) try(method string, args ...any) (string, error) {
	const plugin = "../../../packaging/proxmox/AshlarPlugin.pm"
	return h.run("perl", "-T", "testdata/call.pl", plugin, h.dir, fmt.Sprint(h.api), method, h.encode(append([]any{}, args...)))
}

// call calls a method that must succeed.
func (h *host) call(method string, args ...any) (results []any) {
	h.T.Helper()
	out, err := h.try(method, args...)
	h.Check(err)
	h.Check(json.Unmarshal([]byte(out), &results))
	return results
}

func (h *host) returns(want, method string, args ...any) {
	h.T.Helper()
	if got, err := h.try(method, args...); err != nil || got != want {
		h.T.Fatalf("%s%v returned %s, %v; want %s", method, args, got, err, want)
	}
}

func (h *host) refuses(want, method string, args ...any) {
	h.T.Helper()
	if _, err := h.try(method, args...); err == nil || !strings.Contains(err.Error(), want) {
		h.T.Fatalf("%s%v returned the error %v; want %q", method, args, err, want)
	}
}

func (h *host) newDisk(vmid int) string {
	h.T.Helper()
	return fmt.Sprint(h.call("alloc_image", storage, config, vmid, "raw", nil, diskSize>>10)[0])
}

// activate returns the URI of a disk, or of its snapshot unless that is nil.
func (h *host) activate(disk string, snapshot any) string {
	h.T.Helper()
	uri := h.call("path", config, disk, storage, snapshot)[0]
	h.call("activate_volume", storage, config, disk, snapshot, struct{}{}, nil)
	return fmt.Sprint(uri)
}

func (h *host) deactivate(disk string) {
	h.T.Helper()
	h.call("deactivate_volume", storage, config, disk, nil, struct{}{})
}

// io runs a command of qemu-io on a disk. Like most tasks of Proxmox VE, it leaves the disk active.
func (h *host) io(disk, command string) {
	h.T.Helper()
	if _, err := h.run("qemu-io", "-f", "raw", "-c", command, h.activate(disk, nil)); err != nil {
		h.T.Fatalf("I/O error or wrong data in %q on %s: %v", command, disk, err)
	}
}

func (h *host) checkNoAttachments() {
	h.T.Helper()
	if left := h.attachments(); len(left) > 0 {
		h.T.Fatalf("these attachments remain: %v", left)
	}
}
