//go:build integration

package trust

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/node/faults"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// machine is a directory with all that an installed machine has, and an address.
type machine struct {
	t               *testing.T
	name, addr, dir string
	node            *harness.Process
}

func newMachine(t *testing.T, name string) *machine {
	m := &machine{t: t, name: name, addr: sockettest.Addr(t), dir: t.TempDir()}
	m.sh("touch faults; mkdir etc")
	t.Cleanup(func() {
		m.stop(syscall.SIGKILL)
		if log, err := m.try("tail -n 15 log"); err == nil && t.Failed() {
			t.Logf("the end of the log of %s:\n%s", name, log)
		}
	})
	return m
}

func (m *machine) command(line string) *exec.Cmd {
	c := exec.Command("sh", "-ec", line)
	c.Dir = m.dir
	c.Env = append(os.Environ(), "PATH="+filepath.Dir(harness.Binary())+":"+os.Getenv("PATH"), "ASHLAR_CLUSTER=etc/client.toml", faults.Env+"=faults")
	return c
}

func (m *machine) try(line string) (string, error) {
	out, err := m.command(line).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (m *machine) sh(line string) string {
	m.t.Helper()
	out, err := m.try(line)
	if err != nil {
		m.t.Fatalf("%s: %s: %v\n%s", m.name, line, err, out)
	}
	return out
}

// fails runs what has to fail, and to say why.
func (m *machine) fails(line, why string) {
	m.t.Helper()
	if out, err := m.try(line); err == nil || !strings.Contains(out, why) {
		m.t.Fatalf("%s: %s: %v\n%s\nwant a failure with %q", m.name, line, err, out, why)
	}
}

// until runs something until it succeeds.
func (m *machine) until(line string) {
	m.t.Helper()
	harness.EventuallySucceeds(m.t, m.name+": "+line, func() error {
		if out, err := m.try(line); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// admin returns an administrator who works on the machine.
func (m *machine) admin() *advice.Administrator {
	return &advice.Administrator{T: m.t, Run: func(args ...string) (string, error) {
		c := m.command(`exec ashlar "$@"`)
		c.Args = slices.Concat(c.Args, []string{"sh"}, args)
		out, err := c.Output()
		return string(out), err
	}}
}

// install is the command that installs the machine.
func (m *machine) install(flags string) string {
	return "ashlar install --dir etc --data data --disk disk --name " + m.name + " --addr " + m.addr + " " + flags
}

func (m *machine) start() {
	m.t.Helper()
	m.sh(": >log")
	var err error
	if m.node, err = harness.StartProcess(m.command("exec ashlar serve --config etc/ashlar.toml"), filepath.Join(m.dir, "log")); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) stop(by syscall.Signal) {
	m.node.Stop(by)
	m.node = nil
}

// serves waits until the node that was started is part of the cluster.
func (m *machine) serves() {
	m.t.Helper()
	m.until("grep -q 'chunkserver registered with the masters' log; test -s data/trust")
}

// found installs three machines as docs/operations/install.md says. flags are for the first one.
func found(t *testing.T, flags ...string) (n1, n2, n3 *machine) {
	t.Helper()
	n1, n2, n3 = newMachine(t, "n1"), newMachine(t, "n2"), newMachine(t, "n3")
	n1.sh(n1.install("--masters n1=" + n1.addr + ",n2=" + n2.addr + ",n3=" + n3.addr + " " + strings.Join(flags, " ")))
	n1.start()
	for _, m := range []*machine{n2, n3} {
		m.sh(m.install("--join " + n1.sh("ashlar node token")))
		m.start()
	}
	for _, m := range []*machine{n1, n2, n3} {
		m.serves()
	}
	n3.sh("ashlar status --wait --timeout 1m; ashlar volume create main; echo kept >file; ashlar fs cp file main:/file")
	return n1, n2, n3
}

// keyFor gives another machine a key of its name.
func (m *machine) keyFor(name, flags string) *machine {
	m.t.Helper()
	to := newMachine(m.t, name)
	m.sh("ashlar key create " + name + " --output " + to.dir + "/etc/client.toml " + flags)
	return to
}

// useFiles reads what found has written, and writes.
const useFiles = "ashlar fs cat main:/file >file; grep -qx kept file; ashlar fs cp file main:/$$"
