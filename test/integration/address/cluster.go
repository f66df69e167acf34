package address

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/test/harness"
)

// noticeMax is the time in which an idle client must notice that an address has moved.
const noticeMax = 5 * time.Second

// cluster is three nodes and a client, each on its own host.
type cluster struct {
	*harness.Fixture
	hub    harness.Namespace // contains the bridges
	client *harness.Host
}

// start starts a cluster and waits until all gateways serve. It calls prepare before the nodes start.
func start(t *testing.T, prepare ...func(*cluster)) *cluster {
	t.Helper()
	c := newCluster(t)
	for _, f := range prepare {
		f(c)
	}
	for _, h := range c.Hosts {
		c.Check(c.StartNode(h))
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		out, err := c.run("address", "list")
		t.Logf("%s%v", out, err)
		for _, h := range c.Hosts {
			log, _ := os.ReadFile(h.File("log")) // "" says enough
			var said []string
			for l := range strings.Lines(string(log)) {
				if strings.Contains(l, "address") || strings.Contains(l, "session") || strings.Contains(l, "answers=") || strings.Contains(l, "SMB status") {
					said = append(said, l)
				}
			}
			t.Logf("%s:\n%s", h.Name, strings.Join(said, ""))
		}
	})
	c.whole()
	return c
}

// run runs a command on the client's host and returns all its output. It also works during cleanup.
func (c *cluster) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.HangTimeout)
	defer cancel()
	out, err := c.Command(ctx, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return string(out), err
}

func (c *cluster) must(args ...string) string {
	c.T.Helper()
	out, err := c.run(args...)
	if err != nil {
		c.T.Fatal(err)
	}
	return out
}

// list returns where an address is.
func (c *cluster) list(addr netip.Addr) (address.Status, error) {
	out, err := c.run("address", "list", "-json")
	if err != nil {
		return address.Status{}, err
	}
	var all []address.Status
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		return address.Status{}, err
	}
	for _, s := range all {
		if s.Address.Addr() == addr {
			return s, nil
		}
	}
	return address.Status{}, errors.New("it is not in the list: " + out)
}

// at returns the host that has an address.
func (c *cluster) at(addr netip.Addr) *harness.Host {
	c.T.Helper()
	s, err := c.list(addr)
	for _, h := range c.Hosts {
		if err == nil && h.Name == s.Gateway {
			return h
		}
	}
	c.T.Fatalf("%s is at no host: %+v, %v", addr, s, err)
	return nil
}

// moved waits until another machine than that one answers for an address, and returns it.
func (c *cluster) moved(w *watcher, from string) (to string) {
	c.T.Helper()
	harness.EventuallySucceeds(c.T, "another answers", func() error {
		if to = w.now(); to == "" || to == from {
			return fmt.Errorf("%q answers", to)
		}
		return nil
	})
	return to
}

// whole waits until all gateways serve.
func (c *cluster) whole() {
	c.T.Helper()
	harness.EventuallySucceeds(c.T, "three gateways serve", func() error {
		out, err := c.run("gateway", "list")
		if err == nil && strings.Count(out, "serves") < 3 {
			err = errors.New(out)
		}
		return err
	})
}

// deaths are what may become of a host that has an address, and how it comes back.
var deaths = []struct {
	name        string
	begin, mend func(c *cluster, h *harness.Host) error
}{
	{"kill -9", func(_ *cluster, h *harness.Host) error { return h.Node.Signal(syscall.SIGKILL) }, func(c *cluster, h *harness.Host) error {
		<-h.Node.Done
		return c.StartNode(h)
	}},
	{"stopped in order", func(_ *cluster, h *harness.Host) error { return h.Node.Signal(syscall.SIGTERM) }, func(c *cluster, h *harness.Host) error {
		<-h.Node.Done
		return c.StartNode(h)
	}},
	{"SIGSTOP", func(_ *cluster, h *harness.Host) error { return h.Node.Signal(syscall.SIGSTOP) },
		func(_ *cluster, h *harness.Host) error { return h.Node.Signal(syscall.SIGCONT) }},
	{"power loss", func(c *cluster, h *harness.Host) error { // of which nothing gets out
		return errors.Join(h.Node.Signal(syscall.SIGSTOP), c.cable(h, publicBridge, "down"), c.cable(h, privateBridge, "down"), h.Node.Signal(syscall.SIGKILL))
	}, func(c *cluster, h *harness.Host) error {
		<-h.Node.Done
		return errors.Join(c.cable(h, publicBridge, "up"), c.cable(h, privateBridge, "up"), c.StartNode(h))
	}},
	{"no link to the nodes", func(c *cluster, h *harness.Host) error { return c.cable(h, privateBridge, "down") },
		func(c *cluster, h *harness.Host) error { return c.cable(h, privateBridge, "up") }},
	{"no link to clients", func(c *cluster, h *harness.Host) error { return c.cable(h, publicBridge, "down") },
		func(c *cluster, h *harness.Host) error { return c.cable(h, publicBridge, "up") }},
}
