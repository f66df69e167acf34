package guests

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	// bootMax is how long a machine may take until it does what it is told: five
	// seconds when nothing else runs, and more than a minute when much does.
	bootMax = 3 * time.Minute
	// consoleShown is how much of a console a test shows when it fails.
	consoleShown = 6 << 10
)

// Options are what a guest has. The zero value is a machine of one processor.
type Options struct {
	MemoryMiB int // 512 if zero
	CPUs      int // 1 if zero
	// Units is a directory with what this guest has in its root above what all have. Then
	// systemd is the first process, and not only a program of ours.
	Units string
	// Newer has it be of the next release of Debian, and nothing but a client of NFS. Only long tests have such.
	Newer bool
	// Kubernetes gives it containerd and the network programs that a kubelet needs, and few others.
	Kubernetes bool
	// Drives are files that become writable drives, from /dev/vdc on, or from /dev/vdb without Units. The serial
	// number of the first one is drive-vdc.
	Drives []string
}

// Guest is a machine that runs.
type Guest struct {
	Name    string
	Address string
	number  int // the last part of Address
	t       testing.TB
	*machine
}

// For returns the same guest for use in a subtest. A command that fails then fails that subtest.
func (g *Guest) For(t testing.TB) *Guest {
	same := *g
	same.t = t
	return &same
}

// machine is the QEMU process of a guest and the commands that run in it.
type machine struct {
	qemu    *exec.Cmd
	ended   chan struct{} // closed when qemu has
	console string

	port net.Conn
	mu   sync.Mutex
	last int // number of the last command
	jobs map[int]*Job
}

// machines counts the guests of this process: each has an address.
var machines atomic.Int32

// Image builds the machine, unless that was done before, and returns where it is.
func Image(o Options) (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	c := exec.Command(filepath.Join(dir, "scripts/guest.sh"))
	if o.Newer {
		c.Args = append(c.Args, "newer")
	} else if o.Kubernetes {
		c.Args = append(c.Args, "kubernetes")
	}
	c.Stderr = os.Stderr
	out, err := c.Output()
	return strings.TrimSpace(string(out)), err
}

// Boot starts a machine and waits until it is ready. It ends with the test.
func Boot(t testing.TB, name string, o Options) *Guest {
	t.Helper()
	img, err := Image(o)
	if err != nil {
		t.Fatalf("building the machine: %v", err)
	}
	n := int(machines.Add(1))
	g := &Guest{Name: name, Address: fmt.Sprint(network, 100+n), number: 100 + n, t: t}
	g.machine = &machine{ended: make(chan struct{}), jobs: map[int]*Job{}}
	dir := t.TempDir()
	if o.Units != "" {
		own := filepath.Join(dir, "own")
		if out, err := exec.Command("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-m", "0", "-E", "root_owner=0:0", "-d", o.Units, own, "256M").CombinedOutput(); err != nil {
			t.Fatalf("mke2fs: %v\n%s", err, out)
		}
		o.Units = own
	}
	g.console = filepath.Join(dir, "console")
	tap := fmt.Sprint("guest", n)
	if err := harness.ExecLines("ip tuntap add dev "+tap+" mode tap", "ip link set "+tap+" master "+bridge+" up"); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, "port"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	began := time.Now()
	g.qemu = exec.Command("qemu-system-x86_64", g.arguments(img, l.Addr().String(), tap, n, o)...)
	g.qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var says bytes.Buffer
	g.qemu.Stderr = &says
	if err := g.qemu.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _ = g.qemu.Wait(); close(g.ended) }()
	t.Cleanup(func() { g.end(tap) })
	ready := &Job{guest: g, command: "boot", done: make(chan struct{})}
	g.jobs[0] = ready
	if err := l.(*net.UnixListener).SetDeadline(time.Now().Add(bootMax)); err != nil {
		t.Fatal(err)
	}
	if g.port, err = l.Accept(); err != nil {
		t.Fatalf("qemu: %v: %s", err, says.Bytes())
	}
	go g.listen()
	ready.Wait(bootMax)
	t.Logf("%s: up at %s after %.1f s", name, g.Address, time.Since(began).Seconds())
	return g
}

// arguments are those of qemu: a machine of virtual devices only, which an
// emulated processor has the least work with.
func (g *Guest) arguments(img, port, tap string, n int, o Options) []string {
	if o.MemoryMiB == 0 {
		o.MemoryMiB = 512
	}
	units, own := "", []string(nil)
	if o.Units != "" {
		units = " guest.units=yes systemd.journald.forward_to_console=yes"
		own = []string{"-drive", "file=" + o.Units + ",if=none,id=own,format=raw,readonly=on", "-device", "virtio-blk-pci,drive=own"}
	}
	for i, file := range o.Drives {
		id := fmt.Sprintf("drive-vd%c", 'c'+i)
		own = append(own, "-drive", "file="+file+",if=none,format=raw,cache=unsafe,id="+id, "-device", "virtio-blk-pci,drive="+id+",serial="+id)
	}
	return append([]string{
		"-name", g.Name, "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
		"-machine", "q35,usb=off,vmport=off,hpet=off", "-accel", "tcg,thread=multi,tb-size=256", "-cpu", "max",
		"-smp", fmt.Sprint(max(o.CPUs, 1)), "-m", fmt.Sprint(o.MemoryMiB),
		"-kernel", filepath.Join(img, "kernel"), "-initrd", filepath.Join(img, "initrd"),
		"-append", "console=ttyS0 quiet loglevel=4 panic=-1 mitigations=off nokaslr no_timer_check audit=0 net.ifnames=0 random.trust_cpu=on" +
			" guest.name=" + g.Name + " guest.address=" + g.Address + "/24" + units,
		"-serial", "file:" + g.console,
		"-drive", "file=" + filepath.Join(img, "root") + ",if=none,id=root,format=raw,readonly=on,file.locking=off",
		"-device", "virtio-blk-pci,drive=root",
		"-netdev", "tap,id=net,ifname=" + tap + ",script=no,downscript=no",
		"-device", fmt.Sprintf("virtio-net-pci,netdev=net,romfile=,mac=52:54:00:97:00:%02x", n),
		"-chardev", "socket,id=port,path=" + port, "-device", "virtio-serial-pci", "-device", "virtserialport,chardev=port,name=test",
		"-device", "virtio-rng-pci",
	}, own...)
}

// end stops the machine, as if its power failed, and shows its console if the
// test has failed.
func (g *Guest) end(tap string) {
	g.Kill()
	if g.port != nil {
		g.port.Close()
	}
	if err := harness.ExecLines("ip link del " + tap); err != nil {
		g.t.Log(err)
	}
	if !g.t.Failed() {
		return
	}
	b, err := os.ReadFile(g.console)
	if err != nil {
		g.t.Log(err)
	}
	g.t.Logf("the end of %s's console:\n%s", g.Name, b[max(0, len(b)-consoleShown):])
}

// Kill cuts the power of the machine.
func (g *Guest) Kill() {
	if err := g.qemu.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		g.t.Error(err)
	}
	<-g.ended
}
