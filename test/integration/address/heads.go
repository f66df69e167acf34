package address

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// Heads are three gateways that export the volume main at one floating address, for tests that bring
// clients of their own.
type Heads struct {
	Address netip.Addr

	c       *cluster
	watcher *watcher
	left    map[*harness.Host]time.Time // when the address last left each
}

// StartHeads starts them, and connects their clients' network with a bridge of this process. They end with
// the test, which fails if two of them ever answered for the address at once.
func StartHeads(t *testing.T, bridge string) *Heads {
	t.Helper()
	c := start(t)
	h := &Heads{Address: floating(public, 100), c: c, left: map[*harness.Host]time.Time{}}
	c.Check(harness.Bridge{Name: bridge}.Connect("heads", c.hub, "clients"))
	t.Cleanup(func() { c.Check(harness.ExecLines("ip link del heads")) })
	c.Check(c.hub.Exec("ip link set clients master " + publicBridge))
	harness.EventuallySucceeds(c.T, "there is a volume", func() error {
		_, err := c.run("volume", "create", "main")
		return err
	})
	c.must("export", "add", "main:/", "--to", public+"0/24", "--squash", "none")
	c.must("address", "add", h.Address.String()+"/24", "--interface", "eth0")
	var err error
	h.watcher, err = c.watch(h.Address)
	h.c.Check(err)
	t.Cleanup(func() {
		terms, err := h.watcher.end()
		h.c.Check(err)
		t.Logf("the address changed hands %d times, and never had two owners", len(terms)-1)
	})
	c.must("status", "--wait")
	return h
}

// Ashlar runs a command of the administrator that must succeed, and returns what it prints.
func (h *Heads) Ashlar(args ...string) string {
	h.c.T.Helper()
	return h.c.must(args...)
}

// Fixture returns the cluster. Programs in this process reach it through Dial.
func (h *Heads) Fixture() *harness.Fixture { return h.c.Fixture }

// Dial connects to a node from the administrator's machine.
func (h *Heads) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	err = h.c.client.Namespace.Inside(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}

// Client returns an address for a client, by a number from 101 to 253.
func (h *Heads) Client(number int) netip.Prefix {
	return netip.PrefixFrom(floating(public, number), 24)
}

// Mount mounts the volume on this machine, not by NFS, until the test ends, and returns where.
func (h *Heads) Mount() string {
	h.c.T.Helper()
	dir := filepath.Join(h.c.Dir, "mounted")
	h.c.Check(os.Mkdir(dir, 0o755))
	// Not by ip netns exec, whose mounts nobody else sees.
	h.c.Check(h.c.client.Namespace.Inside(func() error {
		return harness.Exec(h.c.Ctx, h.c.Binary, "mount", h.c.ClientFile()+":main", dir)
	}))
	h.c.T.Cleanup(func() { h.c.Check(harness.ExecLines("umount " + dir)) })
	return dir
}

// Move takes the address from its head and returns when another answers for it. how is "moved", "drained" or the
// name of one of deaths. mend brings the head back, and waits until the cluster can lose the next.
func (h *Heads) Move(how string) (mend func()) {
	c := h.c
	c.T.Helper()
	who := c.moved(h.watcher, "")
	mend = h.strike(c.at(h.Address), how)
	c.moved(h.watcher, who)
	return mend
}

func (h *Heads) strike(head *harness.Host, how string) (mend func()) {
	c := h.c
	c.T.Helper()
	h.left[head] = time.Now()
	switch how {
	case "moved":
		to := slices.MinFunc(c.Hosts, func(a, b *harness.Host) int { return h.left[a].Compare(h.left[b]) })
		c.must("address", "move", h.Address.String(), to.Name)
		return func() { c.must("address", "move", h.Address.String(), "--auto") }
	case "drained":
		c.must("gateway", "drain", head.Name)
		return func() { c.must("gateway", "undrain", head.Name) }
	}
	for _, d := range deaths {
		if d.name == how {
			h.c.Check(d.begin(c, head))
			return func() {
				h.c.Check(d.mend(c, head))
				c.whole()
				c.must("status", "--wait")
			}
		}
	}
	c.T.Fatalf("no head is %q", how)
	return nil
}
