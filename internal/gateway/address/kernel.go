//go:build linux

package address

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address/neighbour"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// probes are sent before an address is taken, probeEvery apart, and answers awaited until
	// as long after the last. RFC 5227 has seconds there, for machines that nobody keeps
	// apart; here the lock does, and what may answer is a kernel that was not told yet.
	probes     = 3
	probeEvery = 40 * time.Millisecond
	// probeLooks is how often between two of them it is looked whether the last owner has spoken.
	probeLooks = 8
	// usableWithin is how long an address of IPv6 may take to be of use: the kernel leaves that to
	// a worker, even if it is not to look for duplicates (addrconf_dad_start).
	usableWithin = 200 * time.Millisecond
	// dumps is how often the kernel is asked for a list that changes while it tells it.
	dumps = 3
)

// kernel is the machine's, whose network an address becomes part of.
type kernel struct {
	watchdog *watchdog
	log      *slog.Logger

	there  []netlink.Addr // as of the last look
	routes []netlink.Route
}

// one is an address as the kernel has it: without its network, which is the machine's own.
// So none is secondary to another, and removed with it.
func one(a *admin.Address) *netlink.Addr {
	addr := a.Net.Addr()
	n := &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(addr.BitLen(), addr.BitLen())}}
	if addr.Is6() {
		n.Flags = unix.IFA_F_NODAD // it was asked for
	}
	return n
}

func family(a netip.Addr) int {
	if a.Is6() {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}

func (k *kernel) Unable(all []admin.Address) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	if len(all) == 0 {
		return out
	}
	err := errors.Join(
		read(&k.there, func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) }),
		read(&k.routes, linkRoutes))
	if err != nil {
		for i := range all {
			out[all[i].Net.Addr()] = err.Error()
		}
		return out
	}
	for i := range all {
		if why := unable(&all[i], k.there, k.routes); why != "" {
			out[all[i].Net.Addr()] = why
		}
	}
	return out
}

// linkRoutes returns the routes to directly connected networks, from all routing tables. With
// source-based routing, the route to the clients' network is not in the main table.
func linkRoutes() ([]netlink.Route, error) {
	direct := []netlink.Route{}
	filter := &netlink.Route{Table: unix.RT_TABLE_UNSPEC, Type: unix.RTN_UNICAST}
	err := netlink.RouteListFilteredIter(netlink.FAMILY_ALL, filter, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_TYPE, func(r netlink.Route) bool {
		if r.Gw == nil && r.Dst != nil {
			direct = append(direct, r)
		}
		return true
	})
	return direct, err
}

// read reads a list of the kernel's. If that fails, as it does while addresses come and go, the
// last one holds: it is no reason to give addresses up.
func read[T any](last *[]T, dump func() ([]T, error)) (err error) {
	for range dumps {
		var now []T
		if now, err = dump(); err == nil {
			*last = now
			return nil
		}
	}
	if *last != nil {
		return nil
	}
	return err
}

// floats tells whether an address is as keep adds them: without its network, for a time, and
// never preferred. What a machine got by DHCPv6 is preferred.
func floats(o *netlink.Addr) bool {
	ones, bits := o.Mask.Size()
	return ones == bits && o.Flags&unix.IFA_F_PERMANENT == 0 && o.PreferedLft == 0
}

// unable tells why a machine with these addresses and routes can not have another, "" if it
// can.
func unable(a *admin.Address, there []netlink.Addr, routes []netlink.Route) string {
	i, err := net.InterfaceByName(a.Interface)
	switch {
	case err != nil:
		return "there is no interface " + a.Interface
	case i.Flags&net.FlagUp == 0:
		return a.Interface + " is down"
	case i.Flags&net.FlagRunning == 0:
		return a.Interface + " has no link"
	}
	addr := a.Net.Addr().AsSlice()
	for i := range there {
		if there[i].IP.Equal(addr) && !floats(&there[i]) {
			return a.Net.Addr().String() + " is configured as a static address: remove it from the machine's network configuration"
		}
	}
	if a.Routed {
		return ""
	}
	for _, r := range routes {
		if r.LinkIndex == i.Index && r.Dst.Contains(addr) {
			if ones, bits := r.Dst.Mask.Size(); ones > 0 && ones < bits {
				return ""
			}
		}
	}
	return fmt.Sprintf("%s has no address in the network %s", a.Interface, a.Net.Masked())
}

func (k *kernel) Vacant(a *admin.Address, enough func() bool) (other string, err error) {
	l, err := neighbour.Open(a.Interface, a.Net.Addr())
	if err != nil {
		return "", err
	}
	defer discard(l)
	for i := 0; i == 0 || i < probes*probeLooks && !enough(); i++ {
		if i%probeLooks == 0 {
			if err := l.Ask(); err != nil {
				return "", err
			}
		}
		if who, err := l.Answer(probeEvery / probeLooks); who != nil || err != nil {
			return who.String(), err
		}
	}
	return "", nil
}

func (k *kernel) Keep(a *admin.Address, seconds int) error {
	if err := k.watchdog.tell(a, true); err != nil {
		k.log.Warn("cannot register a floating address with the watchdog; if this process is killed, failover takes a few seconds longer", "address", a.Net, "err", err)
	}
	l, err := netlink.LinkByName(a.Interface)
	if err != nil {
		return err
	}
	n := one(a)
	n.ValidLft = seconds // and never preferred: the machine's own connections are not to begin there
	return netlink.AddrReplace(l, n)
}

func (k *kernel) Drop(a *admin.Address) error {
	if err := remove(a); err != nil {
		return err
	}
	if err := k.watchdog.tell(a, false); err != nil { // the address is gone all the same
		k.log.Warn("cannot notify the watchdog that a floating address was removed", "address", a.Net, "err", err)
	}
	return nil
}

func (k *kernel) Prepare() error {
	k.watchdog.mu.Lock()
	defer k.watchdog.mu.Unlock()
	return k.watchdog.start()
}

// Close ends the watchdog.
func (k *kernel) Close() error { return k.watchdog.stop() }

// remove removes an address from the kernel, if it is there.
func remove(a *admin.Address) error {
	l, err := netlink.LinkByName(a.Interface)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	if err != nil {
		return err
	}
	err = netlink.AddrDel(l, one(a))
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return nil
	}
	return err
}

func (k *kernel) Announce(a *admin.Address) error {
	l, err := neighbour.Open(a.Interface, a.Net.Addr())
	if err != nil {
		return err
	}
	defer discard(l)
	var r routes
	defer r.close()
	for began := time.Now(); time.Since(began) < usableWithin; clock.Sleep(context.Background(), clock.Real, time.Millisecond) {
		if there, err := r.local(a.Net.Addr()); err != nil {
			return err
		} else if there {
			return l.Tell()
		}
	}
	return errors.New("the floating address is not assigned to the network interface")
}

// discard closes a link without waiting the tens of milliseconds that the kernel takes for that.
func discard(l *neighbour.Link) { go l.Close() }
