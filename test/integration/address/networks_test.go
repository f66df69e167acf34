//go:build integration

package address

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// floatBoth is float for an address of each family, at once.
func (c *cluster) floatBoth(f func(both []*scene)) {
	c.T.Helper()
	c.float(families[0], func(four *scene) {
		c.float(families[1], func(six *scene) { f([]*scene{four, six}) })
	})
}

// gather has addresses be at a host, and returns its hardware address.
func (c *cluster) gather(all []*scene, h *harness.Host) (who string) {
	c.T.Helper()
	for _, s := range all {
		c.must("address", "move", s.addr.String(), h.Name)
	}
	c.Check(h.Namespace.Inside(func() error {
		i, err := net.InterfaceByName("eth0")
		if err == nil {
			who = i.HardwareAddr.String()
		}
		return err
	}))
	for _, s := range all {
		s.answers(who)
	}
	return who
}

// answers waits until a machine answers for the address, or with "" none.
func (s *scene) answers(who string) {
	s.T.Helper()
	harness.EventuallySucceeds(s.T, fmt.Sprintf("%q answers for %s", who, s.addr), func() error {
		if now := s.watcher.now(); now != who {
			return fmt.Errorf("%q does", now)
		}
		return nil
	})
}

// served waits until the busy client is answered again.
func (s *scene) served(what string) {
	s.T.Helper()
	since := time.Now()
	harness.EventuallySucceeds(s.T, what+": the busy client goes on", func() error {
		s.busy.mu.Lock()
		defer s.busy.mu.Unlock()
		if !s.busy.answered.After(since) {
			return fmt.Errorf("%s: %+v", s.addr, s.busy.seen)
		}
		return nil
	})
	s.T.Logf("%s, %s: a client waited for %v", s.addr, what, s.busy.look(false).stall.Round(time.Millisecond))
	s.busy.look(true)
}

// Failures in which a kernel goes on answering, and those of a whole network. Clients may be refused meanwhile.
func TestAddressesOutliveTheirGuardAndEitherNetwork(t *testing.T) {
	c := exporting(t)
	c.floatBoth(func(both []*scene) {
		elsewhere := func(what, from string) {
			t.Helper()
			for _, s := range both {
				s.moved(s.watcher, from)
				s.served(what)
			}
		}
		outage := func(what string, set func(state string) error) {
			t.Helper()
			c.Check(set("down"))
			for _, s := range both {
				s.answers("")
			}
			c.Check(set("up"))
			elsewhere(what, "")
		}

		// The lock is free at once, and nobody removes the addresses: only the probe keeps owners apart.
		const guard = "ashlar address guard"
		h := c.Hosts[0]
		who := c.gather(both, h)
		if pids, err := h.Namespace.Processes(guard); len(pids) != 1 {
			t.Fatalf("guards are %v: %v", pids, err)
		}
		c.Check(errors.Join(h.Namespace.SignalAll(guard, syscall.SIGSTOP), h.Node.Signal(syscall.SIGKILL), h.Namespace.SignalAll(guard, syscall.SIGKILL)))
		elsewhere("killed with its guard", who)
		c.Check(deaths[0].mend(c, h))
		c.whole()

		port := "ip link set prv2 "
		who = c.gather(both, c.Hosts[1])
		c.Check(c.hub.Exec(port + "nomaster"))
		elsewhere("a link to the nodes that carries nothing", who)
		c.Check(c.hub.Exec(port + "master prv"))
		c.whole()

		outage("no network of the nodes", func(state string) error { return c.hub.Exec("ip link set prv " + state) })
		c.whole()
		outage("no network of clients", func(state string) (err error) {
			for _, h := range c.Hosts {
				err = errors.Join(err, c.cable(h, publicBridge, state))
			}
			if state == "down" {
				c.says("n1: eth0 has no link; n2: eth0 has no link; n3: eth0 has no link", "address", "list")
			}
			return err
		})
	})
}
