//go:build integration

package proxmox

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

type object = map[string]any

// guest is a QEMU process whose disk has the device ID "disk".
type guest struct {
	*harness.Process
	host   *host
	socket string // of the monitor
}

// fileNode activates a disk, and returns the options of its block node.
func (h *host) fileNode(name, disk string) object {
	h.T.Helper()
	h.activate(disk, nil)
	file, _ := h.call("qemu_blockdev_options", config, storage, disk, "10.0+pve0", object{})[0].(object)
	file["node-name"] = name
	return file
}

// blockdev activates a disk, and returns QEMU's flags for the three block nodes that Proxmox VE
// stacks since machine version 10.0. The top node has the given name.
func (h *host) blockdev(name, disk string) []string {
	h.T.Helper()
	file := h.fileNode(name+"-file", disk)
	top := object{"driver": "throttle", "node-name": name, "throttle-group": name, "file": object{"driver": "raw", "file": file}}
	return []string{"-object", "throttle-group,id=" + name, "-blockdev", h.encode(top)}
}

func (h *host) start(vmid int, disk string, flags ...string) *guest {
	h.T.Helper()
	return h.startQEMU(vmid, append(h.blockdev("drive", disk), flags...)...)
}

// startQEMU starts a guest. The flags must define the drive named "drive".
func (h *host) startQEMU(vmid int, flags ...string) *guest {
	h.T.Helper()
	g := &guest{host: h, socket: filepath.Join(h.dir, fmt.Sprintf("%d.qmp", vmid))}
	// This firmware only halts the processor.
	firmware := filepath.Join(h.dir, "firmware")
	h.Check(os.WriteFile(firmware, []byte(strings.Repeat("\xf4", 64<<10)), 0o600))
	cmd := exec.CommandContext(h.Ctx, "qemu-system-x86_64", append(flags,
		"-nodefaults", "-display", "none", "-m", "16", "-qmp", "unix:"+g.socket+",server=on,wait=off",
		"-pidfile", filepath.Join(h.dir, fmt.Sprintf("%d.pid", vmid)),
		"-blockdev", "file,node-name=firmware,read-only=on,filename="+firmware, "-machine", "pflash0=firmware",
		"-device", "virtio-scsi", "-device", "scsi-hd,id=disk,drive=drive")...)
	var err error
	g.Process, err = harness.StartProcess(cmd, fmt.Sprintf("%s-%d.log", h.dir, vmid))
	h.Check(err)
	h.T.Cleanup(func() { g.Stop(syscall.SIGKILL) })
	g.await("query-status", "status")
	return g
}

// try sends a QMP command on a new connection, because the plugin uses the same monitor.
func (g *guest) try(command string, args object) (string, error) {
	conn, err := new(net.Dialer).DialContext(g.host.Ctx, "unix", g.socket)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	g.host.Check(conn.SetDeadline(time.Now().Add(harness.HangTimeout)))
	_, err = fmt.Fprint(conn, `{"execute":"qmp_capabilities"}`, g.host.encode(object{"execute": command, "arguments": args, "id": 1}))
	var reply struct{ ID, Return, Error json.RawMessage }
	for replies := json.NewDecoder(conn); err == nil && reply.ID == nil; {
		err = replies.Decode(&reply)
	}
	if reply.Error != nil {
		err = fmt.Errorf("%s failed: %s", command, reply.Error)
	}
	return string(reply.Return), err
}

func (g *guest) qmp(command string, args object) string {
	g.host.T.Helper()
	reply, err := g.try(command, args)
	g.host.Check(err)
	return reply
}

// await repeats a query until its reply contains a JSON string.
func (g *guest) await(query, want string) {
	g.host.T.Helper()
	g.host.Eventually(query+" reports "+want, func() bool {
		g.host.Check(g.Failure())
		reply, err := g.try(query, object{})
		return err == nil && strings.Contains(reply, `"`+want+`"`)
	})
}

// tryIO runs a command of qemu-io on the guest's disk. QEMU prints the result to its log.
func (g *guest) tryIO(command string) error {
	g.host.T.Helper()
	g.host.Check(os.Truncate(g.Log, 0))
	reply := g.qmp("human-monitor-command", object{"command-line": fmt.Sprintf("qemu-io -d disk %q", command)})
	if out := harness.Tail(g.Log); strings.Contains(out, "failed") || !strings.Contains(out, "ops/sec") {
		return fmt.Errorf("I/O error or wrong data in %q: %s %s", command, reply, out)
	}
	return nil
}

func (g *guest) io(command string) {
	g.host.T.Helper()
	g.host.Check(g.tryIO(command))
}

// migrate transfers the guest's state to a guest that was started with "-S -incoming defer".
// Both guests are paused afterwards.
func (g *guest) migrate(to *guest) {
	g.host.T.Helper()
	uri := object{"uri": "unix:" + filepath.Join(to.host.dir, "migration")}
	to.qmp("migrate-incoming", uri)
	g.qmp("migrate", uri)
	g.await("query-status", "postmigrate")
	to.await("query-status", "paused")
}
