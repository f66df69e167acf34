//go:build integration

package address

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// scene is a floating address, who looks at it, and two clients of NFS: a busy one and a silent one.
type scene struct {
	*cluster
	addr    netip.Addr
	watcher *watcher
	busy    *caller
}

// float adds an address, which is removed when f has returned. It must never have had two owners.
func (c *cluster) float(a netip.Prefix, f func(*scene)) {
	c.T.Helper()
	c.must("address", "add", a.String(), "--interface", "eth0")
	w, err := c.watch(a.Addr())
	if err != nil {
		c.T.Fatal(err)
	}
	s := &scene{c, a.Addr(), w, c.call(a.Addr())}
	defer func() {
		if _, err := w.end(); err != nil {
			c.T.Error(err)
		}
	}()
	f(s)
	s.busy.stop()
	c.must("address", "remove", a.Addr().String())
}

// connect connects a client that says nothing, and returns when its gateway has told the others.
func (s *scene) connect() net.Conn {
	s.T.Helper()
	known := func(want int) func() error {
		return func() error {
			now, err := s.list(s.addr)
			if err == nil && now.Connections != want {
				err = fmt.Errorf("%d connections", now.Connections)
			}
			return err
		}
	}
	harness.EventuallySucceeds(s.T, "the last connection is forgotten", known(1))
	conn, err := s.dial(s.addr, nfsPort)
	if err != nil {
		s.T.Fatal(err)
	}
	harness.EventuallySucceeds(s.T, "the connection is known", known(2))
	return conn
}

// suffer does something to the host that has the address, waits until clients are served by another and
// returns the first, and the longest that the busy one waited.
func (s *scene) suffer(what string, do func(*cluster, *harness.Host) error) (*harness.Host, time.Duration) {
	s.T.Helper()
	silent := s.connect()
	defer silent.Close()
	who, h, before := s.moved(s.watcher, ""), s.at(s.addr), s.busy.look(true)
	if err := do(s.cluster, h); err != nil {
		s.T.Fatal(err)
	}
	s.moved(s.watcher, who)
	if err := silent.SetReadDeadline(time.Now().Add(noticeMax)); err != nil {
		s.T.Fatal(err)
	}
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		s.T.Errorf("%s, %s: a silent client reads %v", s.addr, what, err)
	}
	harness.EventuallySucceeds(s.T, "the busy client goes on", func() error {
		if now := s.busy.look(false); now.connections == before.connections {
			return fmt.Errorf("%+v", now)
		}
		return nil
	})
	after := s.busy.look(false)
	if after.err != nil {
		s.T.Errorf("%s, %s: %v", s.addr, what, after.err)
	}
	return h, after.stall.Round(time.Millisecond)
}

// exporting starts a cluster that serves NFS.
func exporting(t *testing.T) *cluster {
	t.Helper()
	c := start(t)
	harness.EventuallySucceeds(c.T, "there is a volume", func() error {
		_, err := c.run("volume", "create", "main")
		return err
	})
	c.must("export", "add", "main:/", "--to", public+"0/24", "--any-port") // or the callers of tests are strangers
	for i := range c.Hosts {
		harness.EventuallySucceeds(c.T, "NFS is served", func() error {
			conn, err := c.dial(floating(public, i+1), nfsPort)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	return c
}

var families = []netip.Prefix{netip.PrefixFrom(floating(public, 100), 24), netip.PrefixFrom(floating(public6, 100), 64)}

// An address is answered for by one machine at any moment, whatever becomes of that, and a client
// that connects again is served at its first attempt.
func TestAnAddressHasOneOwnerWhateverDies(t *testing.T) {
	c := exporting(t)
	for _, a := range families {
		c.float(a, func(s *scene) {
			for _, d := range deaths {
				h, stall := s.suffer(d.name, d.begin)
				t.Logf("%s, %s: a client waited for %v", s.addr, d.name, stall)
				if err := d.mend(c, h); err != nil {
					t.Fatal(err)
				}
				c.whole()
			}
		})
	}
}

var moves = flag.Int("moves", 3, "how often each address is moved, and its gateway drained")

func TestNobodyIsRefusedWhileAnAddressIsMoved(t *testing.T) {
	c := exporting(t)
	move := func(s *scene, what string, command func(*harness.Host) []string) {
		var stalls []time.Duration
		for range *moves {
			h, stall := s.suffer(what, func(c *cluster, h *harness.Host) error {
				_, err := c.run(command(h)...)
				return err
			})
			stalls = append(stalls, stall)
			c.must("gateway", "undrain", h.Name)
		}
		slices.Sort(stalls)
		t.Logf("%s, %s: a client waited for %v in the middle, %v at most", s.addr, what, stalls[len(stalls)/2], slices.Max(stalls))
	}
	for _, a := range families {
		c.float(a, func(s *scene) {
			move(s, "drained", func(h *harness.Host) []string { return []string{"gateway", "drain", h.Name} })
			move(s, "moved", func(h *harness.Host) []string {
				return []string{"address", "move", s.addr.String(), c.Hosts[(slices.Index(c.Hosts, h)+1)%len(c.Hosts)].Name}
			})
		})
	}
}
