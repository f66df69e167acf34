//go:build integration

package tutorials

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const clientAddress = "10.0.0.50"

// emptyMachine gives a new mount namespace its own copy of every directory that a tutorial writes
// to, and then becomes the machine's shell. Its arguments are the host name, the ashlar binary and
// the directory for logs.
const emptyMachine = `
hostname "$0"
mount -t tmpfs run /run
for dir in etc var; do
	mkdir -p /run/overlay/$dir /run/overlay/$dir.tmp
	mount -t overlay -o lowerdir=/$dir,upperdir=/run/overlay/$dir,workdir=/run/overlay/$dir.tmp overlay /$dir
done
install -D "$1" /run/bin/ashlar
mount --bind "$2" /var/log
for dir in /etc/ashlar /var/lib/ashlar /srv /mnt /root /tmp /dev/shm; do
	mkdir -p $dir
	mount -t tmpfs -o size=20g,mode=755 empty $dir
done
chmod 1777 /tmp /dev/shm
mkdir /var/log/samba
install -d -m 1777 /run/postgresql
cd /root
exec env -i HOME=/root LANG=C.UTF-8 PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin bash`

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
	h, err := harness.NewHost(name, harness.TempDir(t), address)
	check(err)
	t.Cleanup(h.Remove)
	check(guests.Bridge.Connect(name, h.Namespace, "eth0", address+"/24"))
	t.Cleanup(func() {
		if t.Failed() && name != "client" {
			t.Log(harness.Tail(filepath.Join(h.Dir, "ashlar.log")))
		}
		check(harness.ExecLines("ip link del " + name)) // The kernel removes a namespace's links too late for the next test.
	})

	cmd := h.Namespace.Command(t.Context(), "unshare", "--mount", "--uts", "--propagation", "private",
		"bash", "-ec", emptyMachine, name, harness.Binary(), h.Dir)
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
	s := &shell{in: in, out: out, buf: bufio.NewReader(out)}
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
	if err := s.out.SetReadDeadline(time.Now().Add(harness.HangTimeout)); err != nil {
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
