//go:build integration

package smb

import (
	"bufio"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

var bars = flag.Bool("bars", false, "fail if a time is above its bar")

// failure is what may become of a head.
type failure struct {
	name        string
	bar         time.Duration
	begin, mend func(*site, address.Machine)
}

func signal(text string, sig syscall.Signal) func(*site, address.Machine) {
	return func(s *site, m address.Machine) { s.check(m.Signal(text, sig)) }
}

func command(format string) func(*site, address.Machine) {
	return func(s *site, m address.Machine) { s.sh(fmt.Sprintf(format, m.Name)) }
}

// boot starts a node again, of which nothing may be left.
func boot(s *site, m address.Machine) {
	harness.EventuallySucceeds(s, "all processes of "+m.Name+" have exited", func() error {
		left, err := m.Processes("")
		if len(left) > 0 {
			return fmt.Errorf("the processes %v are left", left)
		}
		return err
	})
	s.check(errors.Join(m.Cables("up"), m.Start()))
}

func byItself(*site, address.Machine) {}

var failures = []failure{
	{"power loss", 7 * time.Second, func(s *site, m address.Machine) {
		s.check(errors.Join(m.Signal("", syscall.SIGSTOP), m.Cables("down"), m.Signal("", syscall.SIGKILL)))
	}, boot},
	{"address moved", time.Second, func(s *site, m address.Machine) {
		s.sh("ashlar address move $A " + map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[m.Name])
	}, byItself},
	{"drained", time.Second, command("ashlar gateway drain %s"), command("ashlar gateway undrain %s")},
	{"stopped in order", 0, signal("ashlar serve", syscall.SIGTERM), boot},
	{"killed", 0, signal("ashlar serve", syscall.SIGKILL), boot},
	{"paused", 0, signal("", syscall.SIGSTOP), signal("", syscall.SIGCONT)},
	{"the node alone paused", 0, signal("ashlar serve", syscall.SIGSTOP), signal("", syscall.SIGCONT)},
	{"smbd killed", 0, signal("smbd", syscall.SIGKILL), byItself},
	{"smbd hangs", 0, signal("smbd", syscall.SIGSTOP), byItself}, // newer releases name the children "smbd: client"
	{"ctdbd killed", 0, signal("ctdbd ", syscall.SIGKILL), byItself},
	{"ctdbd hangs", 0, signal("ctdbd ", syscall.SIGSTOP), byItself},
	{"mount killed", 0, signal("mount --foreground", syscall.SIGKILL), byItself},
	{"mount hangs", 0, signal("mount --foreground", syscall.SIGSTOP), byItself},
}

// It is CTDB's leader that fails, which takes longest. A document at another head stays locked.
func TestACopyGoesOnAtAnotherHead(t *testing.T) {
	s := start(long(t))
	for _, f := range failures {
		s.run(f.name, func(s *site) {
			i := s.leader()
			s.says("", "ashlar address move $A "+s.Nodes[i].Name+"; ashlar address move $B "+s.Nodes[(i+1)%3].Name)
			release := s.hold("B", "report.docx")
			s.copyThrough(&f, s.Nodes[i])
			f.mend(s, s.Nodes[i])
			s.whole()
			s.has(s.sh(fmt.Sprintf("! smbclient //%s/locks -c 'get report.docx -'", s.Nodes[i].Addr)), "SHARING_VIOLATION")
			release()
		})
	}
}

func (s *site) leader() (i int) {
	harness.EventuallySucceeds(s, "CTDB has a leader", func() error {
		i = (i + 1) % len(s.Nodes)
		return s.script(s.Nodes[i], `[ "$(ctdb leader)" = "$(ctdb pnn)" ]`).Run()
	})
	return i
}

// copyThrough has smbclient copy a tree to the address a, and begin again with the first that it was not told to be
// there, while the head fails. All must be there in the end.
func (s *site) copyThrough(f *failure, head address.Machine) {
	c := &copier{site: s, dir: rand.Text(), copied: make(chan time.Time, 1<<16), stop: make(chan struct{})}
	s.sh("mkdir -p " + c.dir + "/{0,1,2}/{0,1}; smbclient //$A/locks -c 'prompt; recurse; mput " + c.dir + "'")
	ended := make(chan error, 1)
	go func() {
		defer close(c.copied)
		ended <- c.run()
	}()
	last, longest := <-c.copied, time.Duration(0)
	goesOn := func(files int, d time.Duration) {
		for from := time.Now(); files > 0 || last.Sub(from) < d; {
			at, ok := <-c.copied
			if !ok {
				s.Fatal(<-ended)
			}
			if last, longest = at, max(longest, at.Sub(last)); at.After(from) {
				files--
			}
		}
	}
	goesOn(10, 2*time.Second)
	f.begin(s, head)
	goesOn(30, 3*time.Second)
	close(c.stop)
	s.check(<-ended)
	s.Logf("%d files, %d connections; the longest wait was %v", c.next, c.tries, longest.Round(10*time.Millisecond))
	if c.tries < 2 || *bars && f.bar > 0 && longest > f.bar {
		s.Errorf("want a second connection, within %v", f.bar)
	}
	s.withMount(fmt.Sprintf("diff -r locks/%s %s/%[1]s; rm -r locks/%[1]s", c.dir, s.Client.Dir))
}

// redialDelay is the pause between connection attempts. It is short, because the test measures the
// failover time.
const redialDelay = 20 * time.Millisecond

type copier struct {
	*site
	dir         string
	next, tries int
	last, broke time.Time // a file was copied, a connection
	copied      chan time.Time
	stop        chan struct{}
}

func (c *copier) run() (err error) {
	for end := time.Now().Add(patience); time.Now().Before(end) && c.Context().Err() == nil; {
		if err = c.Client.Inside(func() error { // or the kernel would try again only after a second
			conn, err := net.DialTimeout("tcp", c.a.String()+":445", 100*time.Millisecond)
			if err != nil {
				return err
			}
			return conn.Close()
		}); err != nil {
			harness.Elapse(c.Context(), redialDelay)
		} else if err = c.connection(); err == nil {
			break
		} else {
			c.broke = time.Now()
		}
	}
	return err
}

// connection copies until it is to stop, or there is an error. smbclient tells the speed when a file is closed.
func (c *copier) connection() error {
	c.tries++
	reached := time.Now()
	cmd := c.script(c.Client, "exec stdbuf -o0 smbclient //$A/locks 2>&1")
	in, err := cmd.StdinPipe()
	out, oerr := cmd.StdoutPipe()
	if err := errors.Join(err, oerr, cmd.Start()); err != nil {
		return err
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }() // what it said counts
	for lines := bufio.NewScanner(out); ; c.next++ {
		name := fmt.Sprint(c.dir, "/", c.next%3, "/", c.next%2, "/", c.next)
		if _, err := os.Stat(filepath.Join(c.Client.Dir, name)); err != nil && c.stopped() {
			return nil
		}
		if err := os.WriteFile(filepath.Join(c.Client.Dir, name), []byte(strings.Repeat(rand.Text(), 1<<(c.next%16))), 0o644); err != nil {
			return err
		}
		fmt.Fprintln(in, "put", name)
		for said := ""; !strings.Contains(said, "average"); said = lines.Text() {
			if !lines.Scan() || strings.Contains(lines.Text(), "NT_STATUS") {
				return fmt.Errorf("smbclient says %q", lines.Text())
			}
		}
		if c.broke.After(c.last) {
			c.Logf("%.2f s until the connection broke, %.2f until the address answered, %.2f to log in and copy a file",
				c.broke.Sub(c.last).Seconds(), reached.Sub(c.broke).Seconds(), time.Since(reached).Seconds())
		}
		c.last = time.Now()
		c.copied <- c.last
	}
}

func (c *copier) stopped() bool {
	select {
	case <-c.stop:
		return true
	default:
		return false
	}
}

// n1 serves by its own configuration, n2 joins it later, and n3 when the machine's own Samba is gone,
// while n2 is away.
func TestHeadsComeOneByOne(t *testing.T) {
	s := configure(long(t))
	n1, n3 := s.Nodes[0], s.Nodes[2]
	s.on(n1, "echo '[smb]' >>ashlar.toml")
	s.check(n1.Signal("ashlar serve", syscall.SIGTERM))
	boot(s, n1)
	s.sh("ashlar smb status --wait")
	release := s.hold("N1", "report.docx")
	s.says("", "[ $(ashlar address list | grep -c 'eth0 *n1') = 2 ]")

	s.on(n3, "mkdir /run/samba; smbd --daemon; until ss -ltn | grep -q :445; do :; done")
	s.sh("ashlar smb enable")
	s.says("systemctl mask --now smbd", "ashlar status || true")
	s.says("", "smbclient //$N2/locks -c ls")
	s.check(s.Nodes[1].Signal("ashlar serve", syscall.SIGTERM))
	s.says("stopped", "ashlar smb status")
	s.check(n3.Signal("smbd ", syscall.SIGKILL))
	s.says("", "smbclient //$N3/locks -c ls")
	boot(s, s.Nodes[1])
	s.whole()
	s.has(s.sh("! smbclient //$N3/locks -c 'get report.docx -'"), "SHARING_VIOLATION")

	s.on(n1, "echo 'host msdfs = perhaps' >smb-extra.conf")
	s.says("check smb-extra.conf", "ashlar smb status")
	s.on(n1, "echo 'bind interfaces only = yes' >smb-extra.conf")
	s.says("would stop smbd from listening on floating addresses", "ashlar smb status")
	s.on(n1, `printf '\357\273\277server string = Attic\r\n' >smb-extra.conf`)
	s.says("Attic", "smbclient -L $N1")

	s.sh("ashlar volume create gone; ashlar share add gone gone:/; smbclient //$N1/gone -c ls; ashlar share remove gone; ashlar smb disable")
	s.says("CONNECTION_REFUSED", "! smbclient -L $N2")
	s.says("", "[ $(ashlar smb status | grep -c '^n[123]') = 1 ]")
	release()
}
