//go:build integration

package address

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/test/harness"
)

// restart stops a node, calls between and starts it.
func (c *cluster) restart(h *harness.Host, between func()) {
	c.T.Helper()
	c.Check(h.Node.Signal(syscall.SIGTERM))
	<-h.Node.Done
	between()
	c.Check(c.StartNode(h))
	c.whole()
}

// program is one on the client's host.
func (c *cluster) program(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(c.T.Context(), 2*harness.HangTimeout)
	c.T.Cleanup(cancel)
	return c.ClientNamespace.Command(ctx, args...)
}

// says waits until a command prints something, however it ends.
func (c *cluster) says(want string, args ...string) {
	c.T.Helper()
	harness.EventuallySucceeds(c.T, want, func() error {
		if out, _ := c.run(args...); !strings.Contains(out, want) {
			return fmt.Errorf("%v says %s", args, out)
		}
		return nil
	})
}

// digs waits until six questions in a row are answered with these addresses, and with each of them.
func (c *cluster) digs(server netip.Addr, options string, want ...netip.Addr) {
	c.T.Helper()
	args := strings.Fields("dig -r +short +time=1 +tries=1 @" + server.String() + strings.Repeat(" nas.test "+options, 6))
	harness.EventuallySucceeds(c.T, fmt.Sprint("dig is told ", want), func() error {
		out, err := c.program(args...).CombinedOutput()
		n := 0
		for _, a := range want {
			n += strings.Count(string(out), a.String()+"\n")
			if !strings.Contains(string(out), a.String()) {
				return fmt.Errorf("%s lacks in %q (%w)", a, out, err)
			}
		}
		if n != 6 {
			return fmt.Errorf("it says %q", out)
		}
		return err
	})
}

func TestANameLeadsToTheLessBusyGateway(t *testing.T) {
	c := exporting(t)
	server, busy, idle, six := floating(public, 53), floating(public, 101), floating(public, 102), floating(public6, 100)
	c.must("address", "add", server.String()+"/24", "--interface", "eth0")
	for i, a := range []string{busy.String() + "/24", idle.String() + "/24", six.String() + "/64"} {
		c.must("address", "add", a, "--interface", "eth0", "--pool", "nas", "--home", c.Hosts[i].Name)
	}
	c.must("dns", "add", "nas.test", "--pool", "nas", "--at", server.String(), "--at", six.String())
	c.digs(server, "A", busy, idle)
	c.digs(six, "AAAA +tcp", six)

	var conns []net.Conn
	for range 1000 { // more than one document has room for
		conn, err := c.dial(busy, nfsPort)
		c.Check(err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = conn.Write(null[:])
		c.Check(err)
		_, err = conn.Read(make([]byte, nullReply))
		c.Check(err)
		conns = append(conns, conn)
	}
	c.says(" 1000 ", "address", "list")
	c.digs(server, "A", idle)
	t.Log("\n" + c.must("dns", "test", "nas.test"))

	c.must("address", "move", server.String(), "n1")
	c.Check(c.Hosts[0].Node.Signal(syscall.SIGKILL))
	c.digs(server, "AAAA", six)
	for _, conn := range conns {
		c.Check(conn.SetReadDeadline(time.Now().Add(noticeMax)))
		if _, err := conn.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Fatalf("a client of the gateway that was killed reads %v", err)
		}
	}
}

// Another program has the port of NFS at n1, which is to listen at its own address only.
func TestAGatewayWhoseServiceFailsLeavesAddressesToOthers(t *testing.T) {
	c := exporting(t)
	h, homed, stays := c.Hosts[0], floating(public, 101), floating(public, 102)
	c.must("address", "add", homed.String()+"/24", "--interface", "eth0", "--home", "n1")
	c.must("address", "add", stays.String()+"/24", "--interface", "eth0", "--home", "n1", "--failback", "never", "--routed")
	var other net.Listener
	c.restart(h, func() {
		own, name := fmt.Sprintf("%s1:%d", public, nfsPort), h.File("ashlar.toml")
		text, err := os.ReadFile(name)
		c.Check(err)
		before, after, _ := strings.Cut(string(text), "[gateway]")
		c.Check(os.WriteFile(name, fmt.Appendf(nil, "%s\n[gateway]\nnfs = %q\n%s", before, own, after), 0o644))
		c.Check(h.Namespace.Inside(func() (err error) {
			other, err = net.Listen("tcp", own)
			return err
		}))
	})
	c.says("preferred gateway n1: NFS: cannot listen", "address", "list")
	c.says("gateway n1 fails a health check", "status")
	c.says(" UNHEALTHY", "ctdb", "nodestatus", "all")
	c.Check(other.Close())
	harness.EventuallySucceeds(c.T, "the address is given back", func() error {
		if s, err := c.list(homed); s.Gateway != h.Name {
			return fmt.Errorf("%+v (%w)", s, err)
		}
		return nil
	})
	conn, err := c.dial(homed, nfsPort)
	c.Check(err)
	c.Check(conn.Close())
	if c.at(stays) == h {
		t.Error("so is one without failback")
	}
	c.must("address", "move", stays.String(), h.Name)
}

// An initiator with one path, of either family, finds what it wrote and gets no error, while its address is moved, loses its
// gateway, and is at a machine whose disks hang. A gateway needs none, so there it may stay.
func TestAnInitiatorGoesOnThroughMovesAndHungDisks(t *testing.T) {
	const target = "iqn.2026-01.com.example:disk"
	c := exporting(t)
	c.must("status", "--wait")
	c.must("image", "create", "default/disk", "--size", "64MiB")
	c.must("target", "create", target, "--lun", "default/disk", "--allow", "ALL")
	c.floatBoth(func(both []*scene) {
		c.gather(both, c.Hosts[0])
		var steps []func(string)
		for i, s := range both {
			steps = append(steps, c.initiate(fmt.Sprintf("iscsi://%s/%s/1", netip.AddrPortFrom(s.addr, admin.ISCSIPort), target), i))
		}
		step, h := func(when string) {
			t.Helper()
			for _, step := range steps {
				step(when)
			}
		}, c.Hosts[1]
		step("at first")
		c.gather(both, h)
		step("moved")
		c.Check(deaths[0].begin(c, h))
		step(deaths[0].name)

		c.Check(os.WriteFile(h.File(harness.FaultsFile), nil, 0o644))
		c.Check(deaths[0].mend(c, h))
		c.must("status", "--wait")
		c.gather(both, h)
		c.Check(os.WriteFile(h.File(harness.FaultsFile), []byte("disk "+h.Dir+" any stall 1m\n"), 0o644))
		for log := []byte(nil); !strings.Contains(string(log), "an injected fault was triggered"); {
			step("disks begin to hang")
			log, _ = os.ReadFile(h.File("log")) // or next time
		}
		step("disks hang")
		c.gather(both, c.Hosts[2])
		step("moved from there")
		for _, s := range both {
			if err := s.busy.look(false).err; err != nil {
				t.Errorf("%s: %v", s.addr, err)
			}
		}
	})
}

// initiate logs QEMU's initiator in. A step reads what the last wrote to a part of the disk, and writes something else.
func (c *cluster) initiate(url string, part int) (step func(when string)) {
	harness.EventuallySucceeds(c.T, "the target is served", func() error { return c.program("qemu-io", "-f", "raw", "-c", "length", url).Run() })
	cmd := c.program("qemu-io", "-f", "raw", url)
	in, err := cmd.StdinPipe()
	c.Check(err)
	out, err := cmd.StdoutPipe()
	c.Check(err)
	c.Check(cmd.Start())
	c.T.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	lines, pattern := bufio.NewScanner(out), byte(0)
	return func(when string) {
		c.T.Helper()
		began := time.Now()
		for _, command := range []string{fmt.Sprint("read -P ", pattern), fmt.Sprint("write -f -P ", pattern+1)} {
			_, err := fmt.Fprintln(in, command, part<<24, "16M")
			c.Check(err)
			if !lines.Scan() || !strings.Contains(lines.Text(), "16777216/16777216 bytes") || !lines.Scan() {
				c.T.Fatalf("%s: %s: %q", when, command, lines.Text())
			}
		}
		pattern++
		c.T.Logf("%s: 16 MiB are read and written in %v", when, time.Since(began).Round(time.Millisecond))
	}
}

// Another gateway would take it as soon as its machine is away.
func TestAGatewaysOwnAddressDoesNotFloat(t *testing.T) {
	c := start(t)
	if out, _ := c.run("address", "add", private+"2/24", "--interface", "eth1"); !strings.Contains(out, "gateway n2 uses this address as its own") {
		t.Error(out)
	}
	if _, err := c.list(floating(private, 2)); err == nil {
		t.Error("it is added")
	}
}
