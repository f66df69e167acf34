package address

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address/neighbour"
	"github.com/ashlarfs/ashlar/internal/state"
)

// hosts are three network namespaces on a switch: two machines and a client, .1 to .3.
func hosts(t *testing.T) (names []string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make network namespaces")
	}
	ip := func(format string, a ...any) {
		t.Helper()
		if out, err := exec.Command("ip", strings.Fields(fmt.Sprintf(format, a...))...).CombinedOutput(); err != nil {
			t.Fatalf("ip "+format+": %v: %s", append(a, err, out)...)
		}
	}
	hub := fmt.Sprintf("ashlar-kernel-%d-hub", os.Getpid())
	for i := range 4 {
		name := hub
		if i > 0 {
			name = fmt.Sprintf("ashlar-kernel-%d-%d", os.Getpid(), i)
			names = append(names, name)
		}
		ip("netns add %s", name)
		t.Cleanup(func() { ip("netns del %s", name) })
		if i == 0 {
			ip("-n %s link add sw type bridge", hub)
			ip("-n %s link set sw up", hub)
			continue
		}
		ip("-n %s link add p%d type veth peer name eth0 netns %s", hub, i, name)
		ip("-n %s link set p%d master sw up", hub, i)
		ip("-n %s link set lo up", name) // or Go takes IPv6 for absent
		ip("-n %s link set eth0 up", name)
		ip("-n %s addr add 198.51.100.%d/24 dev eth0", name, i)
		ip("-n %s addr add 2001:db8::%d/64 dev eth0 nodad", name, i)
	}
	return names
}

// inside calls f in a network namespace.
func inside(t *testing.T, name string, f func() error) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocks it: the thread ends with the goroutine
		ns, err := os.Open(filepath.Join("/run/netns", name))
		if err == nil {
			defer ns.Close()
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// Addresses and routes that change while they are listed are no reason to give any up.
func TestTheLastListHoldsWhileItChanges(t *testing.T) {
	var last, now []int
	var errs []error
	dump := func() ([]int, error) {
		err := errs[0]
		errs = errs[1:]
		return now, err
	}
	changes := netlink.ErrDumpInterrupted
	for _, step := range []struct {
		now  []int
		errs []error
		want string
	}{
		{nil, []error{changes, changes, changes}, "[] results may be incomplete or inconsistent"},
		{[]int{1}, []error{changes, nil}, "[1] <nil>"},
		{[]int{2}, []error{changes, changes, changes}, "[1] <nil>"},
		{[]int{3}, []error{nil}, "[3] <nil>"},
	} {
		now, errs = step.now, step.errs
		if err := read(&last, dump); fmt.Sprint(last, " ", err) != step.want || len(errs) > 0 {
			t.Errorf("%+v: %v %v, %d answers are left", step, last, err, len(errs))
		}
	}
}

// What a machine got by DHCP, or was configured with, is its own.
func TestAMachinesOwnAddressDoesNotFloat(t *testing.T) {
	const forever = math.MaxUint32
	a := admin.Address{Net: netip.MustParsePrefix("2001:db8::100/64")}
	for what, change := range map[string]func(*netlink.Addr){
		"":               func(*netlink.Addr) {},
		"of DHCPv6":      func(o *netlink.Addr) { o.PreferedLft = 3600 },
		"configured":     func(o *netlink.Addr) { o.Flags, o.PreferedLft = unix.IFA_F_PERMANENT, forever },
		"with a network": func(o *netlink.Addr) { o.Mask = net.CIDRMask(64, 128) },
	} {
		o := one(&a)
		o.ValidLft = 2
		change(o)
		if floats(o) != (what == "") {
			t.Errorf("an address %s: floats is %v", what, floats(o))
		}
	}
}

// A removed address is gone, even if the watchdog is dead.
func TestAnAddressIsDroppedWithoutAWatchdog(t *testing.T) {
	k := &kernel{watchdog: new(watchdog), log: slog.New(slog.DiscardHandler)}
	defer k.Close()
	if err := errors.Join(k.watchdog.tell(&nowhere, true), k.watchdog.conn.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	if err := k.Drop(&nowhere); err != nil {
		t.Error(err)
	}
}

// A gateway that takes an address serves others meanwhile, and may not get to read at once.
func TestAnOwnerIsHeardOnABusyLink(t *testing.T) {
	ns := hosts(t)
	owner, asker := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	var l *neighbour.Link
	var server net.Listener
	var from net.Conn
	inside(t, ns[1], func() (err error) {
		if l, err = neighbour.Open("eth0", owner); err == nil {
			server, err = net.Listen("tcp", netip.AddrPortFrom(asker, 2049).String())
		}
		return err
	})
	defer l.Close()
	defer server.Close()
	inside(t, ns[2], func() (err error) {
		from, err = net.DialTCP("tcp", nil, server.Addr().(*net.TCPAddr))
		return err
	})
	go func() {
		_, _ = from.Write(make([]byte, 32<<20)) // the other end tells
		_ = from.Close()
	}()
	to, err := server.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, to)
	if err := errors.Join(err, to.Close(), l.Ask()); err != nil {
		t.Fatal(err)
	}
	if who, err := l.Answer(10 * time.Second); who == nil {
		t.Errorf("nobody has answered: %v", err)
	}
}

func TestAnAddressGoesFromKernelToKernel(t *testing.T) {
	ns := hosts(t)
	k := &kernel{watchdog: new(watchdog), log: slog.New(slog.DiscardHandler)}
	defer k.Close()
	for _, text := range []string{"198.51.100.100/24", "2001:db8::100/64"} {
		a := &admin.Address{Net: netip.MustParsePrefix(text), Interface: "eth0"}
		at := net.TCPAddrFromAddrPort(netip.AddrPortFrom(a.Net.Addr(), 3260))
		vacant := func(want bool) func() error {
			return func() error {
				who, err := k.Vacant(a, func() bool { return false })
				if (who == "") != want {
					err = errors.Join(err, fmt.Errorf("%s: %q answers", text, who))
				}
				return err
			}
		}
		var listener net.Listener
		var known []state.AddressClient
		connect := func() net.Conn {
			var c net.Conn
			inside(t, ns[2], func() (err error) {
				c, err = net.DialTCP("tcp", nil, at)
				return err
			})
			return c
		}
		wantReset := func(c net.Conn) {
			t.Helper()
			if err := c.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%s: the client reads %v", text, err)
			}
			_ = c.Close() // it is over
		}
		inside(t, ns[0], func() (err error) {
			if why := k.Unable([]admin.Address{*a}); len(why) > 0 {
				return fmt.Errorf("it can not have it: %v", why)
			}
			if err = errors.Join(vacant(true)(), k.Keep(a, 60)); err == nil {
				listener, err = net.Listen("tcp", ":3260")
			}
			return err
		})
		inside(t, ns[1], vacant(false))

		c := connect()
		inside(t, ns[0], func() error { return k.Reset(a) })
		wantReset(c)

		// The first machine hangs with a connection; the second has that reset.
		c = connect()
		inside(t, ns[0], func() (err error) {
			if known, err = k.Clients(a); len(known) != 1 {
				return fmt.Errorf("%s: clients are %v, %w", text, known, err)
			}
			return k.Drop(a)
		})
		inside(t, ns[1], func() error {
			return errors.Join(vacant(true)(), k.Keep(a, 60), k.Announce(a), k.Tickle(a, known))
		})
		wantReset(c)
		inside(t, ns[1], func() error { return errors.Join(k.Drop(a), k.Drop(a), listener.Close()) })
	}
	for text, want := range map[string]string{
		"198.51.100.1/24 eth0": "configured as a static address", "203.0.113.1/24 eth0": "eth0 has no address in the network 203.0.113.0/24",
		"198.51.100.9/24 eth7": "no interface eth7",
	} {
		addr, on, _ := strings.Cut(text, " ")
		a := admin.Address{Net: netip.MustParsePrefix(addr), Interface: on}
		inside(t, ns[0], func() error {
			if why := k.Unable([]admin.Address{a})[a.Net.Addr()]; !strings.Contains(why, want) {
				return fmt.Errorf("%s: %q, want %q", text, why, want)
			}
			return nil
		})
	}
}

func TestAnAddressIsServedWithSourceBasedRouting(t *testing.T) {
	ns := hosts(t)
	k := &kernel{watchdog: new(watchdog), log: slog.New(slog.DiscardHandler)}
	defer k.Close()
	for text, family := range map[string]string{"198.51.100.100/24": "-4", "2001:db8::100/64": "-6"} {
		a := &admin.Address{Net: netip.MustParsePrefix(text), Interface: "eth0"}
		for _, command := range []string{"route del %s dev eth0", "route add %s dev eth0 table 100", "rule add from %s table 100"} {
			args := append([]string{"-n", ns[0], family}, strings.Fields(fmt.Sprintf(command, a.Net.Masked()))...)
			if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
				t.Fatalf("ip %v: %v: %s", args, err, out)
			}
		}
		at := netip.AddrPortFrom(a.Net.Addr(), 3260)
		var listener net.Listener
		inside(t, ns[0], func() (err error) {
			if why := k.Unable([]admin.Address{*a}); len(why) > 0 {
				return fmt.Errorf("the gateway cannot hold the address: %v", why)
			}
			if err = errors.Join(k.Keep(a, 60), k.Announce(a)); err == nil {
				listener, err = net.Listen("tcp", at.String())
			}
			return err
		})
		inside(t, ns[2], func() error {
			c, err := net.DialTimeout("tcp", at.String(), 10*time.Second)
			if err != nil {
				return err
			}
			return c.Close()
		})
		inside(t, ns[0], func() error { return errors.Join(k.Drop(a), listener.Close()) })
	}
}

func TestAnAddressIsLocalWhileItIsThere(t *testing.T) {
	ns := hosts(t)
	k := &kernel{watchdog: new(watchdog), log: slog.New(slog.DiscardHandler)}
	defer k.Close()
	var r routes
	defer r.close()
	for _, text := range []string{"198.51.100.100/24", "2001:db8::100/64", "203.0.113.1/32"} {
		a := &admin.Address{Net: netip.MustParsePrefix(text), Interface: "eth0"}
		is := func(want bool) error {
			got, err := r.local(a.Net.Addr())
			if got != want {
				t.Errorf("%s is local: %v", text, got)
			}
			return err
		}
		inside(t, ns[0], func() error {
			return errors.Join(is(false), k.Keep(a, 60), k.Announce(a), is(true), k.Drop(a), is(false))
		})
	}
}
