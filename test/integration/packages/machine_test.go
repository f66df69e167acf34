//go:build integration

package packages

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// nodeUnit is what the package has systemd start.
const nodeUnit = "/usr/lib/systemd/system/ashlar.service"

// systemctl stands for systemd, and writes down what it is asked for.
const systemctl = "#!/bin/sh\necho \"$*\" >>/run/asked\n"

// machine has a root of its own, which is what was changed of another, and an address.
type machine struct {
	t        *testing.T
	name     string
	addr     string
	root     string
	changed  string
	manager  *net.UnixConn // hears what the node says to systemd
	node     *exec.Cmd
	nodeSays bytes.Buffer
}

func newMachine(t *testing.T, dir, base, name, addr string) *machine {
	t.Helper()
	m := &machine{t: t, name: name, addr: addr, root: filepath.Join(dir, name), changed: filepath.Join(dir, name+".changed")}
	work := filepath.Join(dir, name+".work")
	for _, d := range []string{m.root, m.changed, work} {
		m.must(os.Mkdir(d, 0o755))
	}
	m.must(unix.Mount("overlay", m.root, "overlay", 0, "lowerdir="+base+",upperdir="+m.changed+",workdir="+work))
	for _, d := range []string{"/proc", "/dev", "/run/systemd/system", "/tmp", "/usr/bin"} {
		m.must(os.MkdirAll(m.root+d, 0o755))
	}
	m.must(unix.Mount("proc", m.root+"/proc", "proc", 0, ""))
	m.must(unix.Mount("/dev", m.root+"/dev", "", unix.MS_BIND|unix.MS_REC, ""))
	m.must(unix.Mount("shm", m.root+"/dev/shm", "tmpfs", 0, ""))
	m.must(os.RemoveAll(m.root + "/usr/bin/systemctl"))
	m.must(os.WriteFile(m.root+"/usr/bin/systemctl", []byte(systemctl), 0o755))
	m.must(exec.Command("ip", "addr", "add", addr+"/32", "dev", "lo").Run())
	var err error
	m.manager, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: m.root + "/run/notify"})
	m.must(err)
	t.Cleanup(func() {
		if m.node != nil {
			_ = m.node.Process.Kill()
			_ = m.node.Wait()
		}
		if t.Failed() {
			t.Logf("%s said:\n%s", name, m.nodeSays.String())
		}
	})
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("%s: %v", m.name, err)
	}
}

func (m *machine) command(line ...string) *exec.Cmd {
	c := exec.Command("chroot", append([]string{m.root}, line...)...)
	c.Env = []string{"PATH=/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return c
}

// run runs a command, which has to succeed, and returns what it says.
func (m *machine) run(line ...string) string {
	m.t.Helper()
	out, err := m.command(line...).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %s: %v\n%s", m.name, strings.Join(line, " "), err, out)
	}
	return string(out)
}

// sh runs a script, which has to succeed, and returns what it says.
func (m *machine) sh(script string) string {
	m.t.Helper()
	return m.run("sh", "-ec", script)
}

// install installs a package, with apt or rpm.
func (m *machine) install(file string) {
	m.t.Helper()
	if filepath.Ext(file) == ".rpm" {
		m.rpm("--upgrade", file)
		return
	}
	b, err := os.ReadFile(file)
	m.must(err)
	m.must(os.WriteFile(m.root+"/tmp/"+filepath.Base(file), b, 0o644))
	m.sh("apt-get install -y /tmp/" + filepath.Base(file))
}

// rpm runs rpm on this machine, which has nothing else from an rpm.
func (m *machine) rpm(args ...string) {
	m.t.Helper()
	c := exec.Command("rpm", append([]string{"--root", m.root, "--dbpath", "/var/lib/rpm", "--nodeps"}, args...)...)
	if out, err := c.CombinedOutput(); err != nil {
		m.t.Fatalf("%s: %v: %v\n%s", m.name, c, err, out)
	}
}

// asked returns what systemd was asked for since the last time.
func (m *machine) asked() string {
	m.t.Helper()
	return m.sh("cat /run/asked; rm /run/asked")
}

// start starts the node as its unit does.
func (m *machine) start() {
	m.t.Helper()
	_, rest, ok := strings.Cut(m.sh("cat "+nodeUnit), "\nExecStart=")
	line, _, _ := strings.Cut(rest, "\n")
	if !ok {
		m.t.Fatalf("%s starts nothing", nodeUnit)
	}
	m.serve(strings.Fields(line)...)
}

// serve starts a node.
func (m *machine) serve(line ...string) {
	m.t.Helper()
	m.node = m.command(line...)
	m.node.Env = append(m.node.Env, "NOTIFY_SOCKET=/run/notify")
	m.node.Stdout, m.node.Stderr = &m.nodeSays, &m.nodeSays
	m.must(m.node.Start())
}

// joined waits until the node says that it has joined.
func (m *machine) joined() {
	m.t.Helper()
	m.must(m.manager.SetReadDeadline(time.Now().Add(time.Minute)))
	for b := make([]byte, 1000); ; {
		n, err := m.manager.Read(b)
		if err != nil {
			m.t.Fatalf("%s has not joined: %v", m.name, err)
		}
		if strings.HasPrefix(string(b[:n]), "READY=1") {
			return
		}
	}
}

// stop stops the node as systemd does.
func (m *machine) stop() {
	m.t.Helper()
	m.must(m.node.Process.Signal(syscall.SIGTERM))
	m.must(m.node.Wait())
	m.node = nil
}
