//go:build integration

package tutorials

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const clientAddress = "10.0.0.50"

// endMark precedes the exit status that a shell prints after each step.
const endMark = "end of step, status "

// timedReader is a pipe or a connection.
type timedReader interface {
	io.Reader
	SetReadDeadline(time.Time) error
}

// shell is a root shell on a machine.
type shell struct {
	in  io.Writer
	out timedReader
	buf *bufio.Reader

	timeout time.Duration // of one step
}

// newHost starts a machine that consists of namespaces. It ends with the test.
func newHost(t *testing.T, name, address string) *shell {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m := harness.NewSiteOn(t, guests.Bridge).NewMachine(name, address+"/24")
	m.Sh("mkdir /var/log/samba; install -d -m 1777 /run/postgresql")
	cmd := m.Command(t.Context(), "bash")
	in, err := cmd.StdinPipe()
	check(err)
	r, w, err := os.Pipe()
	check(err)
	defer w.Close()
	cmd.Stdout, cmd.Stderr = w, w
	check(cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // The end of the test's context has killed the shell.
		r.Close()
	})
	return newShell(t, in, r)
}

// newGuest boots a client with its own kernel. It ends with the test.
func newGuest(t *testing.T) *shell {
	t.Helper()
	g := guests.Boot(t, "client", guests.Options{})
	g.Run("ip address add %s/24 dev eth0", clientAddress)
	// The installation script of open-iscsi has not run in the guest's image.
	g.Run("echo InitiatorName=iqn.2026-01.com.example:client >/etc/iscsi/initiatorname.iscsi")
	_, conn := g.Converse("exec bash 2>&1")
	return newShell(t, conn, conn)
}

func newShell(t *testing.T, in io.Writer, out timedReader) *shell {
	t.Helper()
	s := &shell{in: in, out: out, buf: bufio.NewReader(out), timeout: harness.HangTimeout}
	s.must(t, "apt() { :; }; set -o pipefail")
	return s
}

// run runs commands until one fails, and returns their output and exit status. The commands run in
// a function of the shell itself, so their variables and background jobs remain.
func (s *shell) run(commands string) (output string, status int, err error) {
	const script = "step() {\ntrap 'status=$?; trap - ERR; return $status' ERR\n%s\n}\nstep </dev/null\nprintf '\\n%s%%d\\n' $?; trap - ERR\n"
	if _, err := fmt.Fprintf(s.in, script, commands, endMark); err != nil {
		return "", 0, err
	}
	if err := s.out.SetReadDeadline(time.Now().Add(s.timeout)); err != nil {
		return "", 0, err
	}
	var all strings.Builder
	for {
		line, err := s.buf.ReadString('\n')
		if err != nil {
			return all.String() + line, 0, err
		}
		if number, ok := strings.CutPrefix(line, endMark); ok {
			status, err = strconv.Atoi(strings.TrimSpace(number))
			return strings.TrimRight(all.String(), "\n"), status, err
		}
		all.WriteString(line)
	}
}

// must runs commands that are not on a page and must succeed.
func (s *shell) must(t *testing.T, commands string) string {
	t.Helper()
	output, status, err := s.run(commands)
	if err != nil || status != 0 {
		t.Fatalf("%s: exit status %d, error %v:\n%s", commands, status, err, output)
	}
	return output
}
