package address

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// Heads are three gateways that export the volume main at one floating address, for tests that bring
// clients of their own.
type Heads struct {
	Address netip.Addr

	c       *cluster
	watcher *watcher
	left    map[*host]time.Time // when the address last left each
}

// StartHeads starts them, and connects their clients' network with a bridge of this process. They end with
// the test, which fails if two of them ever answered for the address at once.
func StartHeads(t *testing.T, binary, bridge string) *Heads {
	t.Helper()
	c := start(t, binary)
	h := &Heads{Address: floating(public, 100), c: c, left: map[*host]time.Time{}}
	h.check(commands("ip link add heads type veth peer name clients netns "+c.hub,
		"ip link set heads master "+bridge+" up", "ip -n "+c.hub+" link set clients master pub up"))
	t.Cleanup(func() { h.check(commands("ip link del heads")) })
	c.wait("there is a volume", func() error {
		_, err := c.run("volume", "create", "main")
		return err
	})
	c.must("export", "add", "main:/", "--to", public+"0/24", "--squash", "none")
	c.must("address", "add", h.Address.String()+"/24", "--interface", "eth0")
	var err error
	h.watcher, err = c.watch(h.Address)
	h.check(err)
	t.Cleanup(func() {
		terms, err := h.watcher.end()
		h.check(err)
		t.Logf("the address changed hands %d times, and never had two owners", len(terms)-1)
	})
	c.must("status", "--wait")
	return h
}

func (h *Heads) check(err error) {
	h.c.t.Helper()
	if err != nil {
		h.c.t.Fatal(err)
	}
}

// Ashlar runs a command of the administrator that must succeed, and returns what it prints.
func (h *Heads) Ashlar(args ...string) string {
	h.c.t.Helper()
	return h.c.must(args...)
}

// Client returns an address for a client, by a number from 101 to 253.
func (h *Heads) Client(number int) netip.Prefix {
	return netip.PrefixFrom(floating(public, number), 24)
}

// Mount mounts the volume on this machine, not by NFS, until the test ends, and returns where.
func (h *Heads) Mount() string {
	h.c.t.Helper()
	dir := filepath.Join(h.c.dir, "mounted")
	h.check(os.Mkdir(dir, 0o755))
	// Not by ip netns exec, whose mounts nobody else sees.
	h.check(h.c.client.inside(func() error {
		if out, err := exec.Command(h.c.bin, "mount", h.c.clientFile()+":main", dir).CombinedOutput(); err != nil {
			return fmt.Errorf("mounting: %w: %s", err, out)
		}
		return nil
	}))
	h.c.t.Cleanup(func() { h.check(commands("umount " + dir)) })
	return dir
}

// Move takes the address from its head and returns when another answers for it. how is "moved", "drained" or the
// name of one of deaths. mend brings the head back, and waits until the cluster can lose the next.
func (h *Heads) Move(how string) (mend func()) {
	c := h.c
	c.t.Helper()
	who := c.moved(h.watcher, "")
	mend = h.strike(c.at(h.Address), how)
	c.moved(h.watcher, who)
	return mend
}

func (h *Heads) strike(head *host, how string) (mend func()) {
	c := h.c
	c.t.Helper()
	h.left[head] = time.Now()
	switch how {
	case "moved":
		to := slices.MinFunc(c.hosts, func(a, b *host) int { return h.left[a].Compare(h.left[b]) })
		c.must("address", "move", h.Address.String(), to.name)
		return func() { c.must("address", "move", h.Address.String(), "--auto") }
	case "drained":
		c.must("gateway", "drain", head.name)
		return func() { c.must("gateway", "undrain", head.name) }
	}
	for _, d := range deaths {
		if d.name == how {
			h.check(d.begin(c, head))
			return func() {
				h.check(d.mend(c, head))
				c.whole()
				c.must("status", "--wait")
			}
		}
	}
	c.t.Fatalf("no head is %q", how)
	return nil
}
