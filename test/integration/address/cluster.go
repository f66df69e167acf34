package address

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	readyTimeout = 60 * time.Second
	pollEvery    = 10 * time.Millisecond
	// noticeMax is how long a client that says nothing may take to notice that an address
	// has moved, from then on.
	noticeMax = 5 * time.Second
)

// cluster is three nodes on hosts of their own.
type cluster struct {
	*network
	t *testing.T
}

func start(t *testing.T, binary string, prepare ...func(*network)) *cluster {
	t.Helper()
	harness.Require(t, harness.Root, "ip")
	n, err := newNetwork(t.TempDir(), binary, 3)
	if n != nil {
		t.Cleanup(func() {
			if err := n.close(); err != nil {
				t.Error(err)
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{n, t}
	for _, f := range prepare {
		f(n)
	}
	for _, h := range n.hosts {
		if err := n.start(h); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		out, err := c.run("address", "list")
		t.Logf("%s%v", out, err)
		for _, h := range n.hosts {
			log, _ := os.ReadFile(filepath.Join(h.dir, "log")) // "" says enough
			var said []string
			for l := range strings.Lines(string(log)) {
				if strings.Contains(l, "address") || strings.Contains(l, "session") || strings.Contains(l, "answers=") {
					said = append(said, l)
				}
			}
			t.Logf("%s:\n%s", h.name, strings.Join(said, ""))
		}
	})
	c.whole()
	return c
}

// run runs a command on the client's host.
func (c *cluster) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	args = append([]string{"netns", "exec", c.client.ns, c.bin, "--cluster", c.clientFile()}, args...)
	out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s", args[3:], err, out)
	}
	return string(out), err
}

func (c *cluster) must(args ...string) string {
	c.t.Helper()
	out, err := c.run(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *cluster) wait(what string, ok func() error) {
	c.t.Helper()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for end := time.Now().Add(readyTimeout); ; <-tick.C {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("after %v still not: %s: %v", readyTimeout, what, err)
		}
	}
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
func (c *cluster) at(addr netip.Addr) *host {
	c.t.Helper()
	s, err := c.list(addr)
	for _, h := range c.hosts {
		if err == nil && h.name == s.Gateway {
			return h
		}
	}
	c.t.Fatalf("%s is at no host: %+v, %v", addr, s, err)
	return nil
}

// moved waits until another machine than that one answers for an address, and returns it.
func (c *cluster) moved(w *watcher, from string) (to string) {
	c.t.Helper()
	c.wait("another answers", func() error {
		if to = w.now(); to == "" || to == from {
			return fmt.Errorf("%q answers", to)
		}
		return nil
	})
	return to
}

// whole waits until all gateways serve.
func (c *cluster) whole() {
	c.t.Helper()
	c.wait("three gateways serve", func() error {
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
	begin, mend func(c *cluster, h *host) error
}{
	{"kill -9", func(_ *cluster, h *host) error { return h.signal(syscall.SIGKILL) }, func(c *cluster, h *host) error {
		<-h.gone
		return c.network.start(h)
	}},
	{"stopped in order", func(_ *cluster, h *host) error { return h.signal(syscall.SIGTERM) }, func(c *cluster, h *host) error {
		<-h.gone
		return c.network.start(h)
	}},
	{"SIGSTOP", func(_ *cluster, h *host) error { return h.signal(syscall.SIGSTOP) },
		func(_ *cluster, h *host) error { return h.signal(syscall.SIGCONT) }},
	{"power loss", func(c *cluster, h *host) error { // of which nothing gets out
		return errors.Join(h.signal(syscall.SIGSTOP), c.cable(h, "pub", "down"), c.cable(h, "prv", "down"), h.signal(syscall.SIGKILL))
	}, func(c *cluster, h *host) error {
		<-h.gone
		return errors.Join(c.cable(h, "pub", "up"), c.cable(h, "prv", "up"), c.network.start(h))
	}},
	{"no link to the nodes", func(c *cluster, h *host) error { return c.cable(h, "prv", "down") },
		func(c *cluster, h *host) error { return c.cable(h, "prv", "up") }},
	{"no link to clients", func(c *cluster, h *host) error { return c.cable(h, "pub", "down") },
		func(c *cluster, h *host) error { return c.cable(h, "pub", "up") }},
}
