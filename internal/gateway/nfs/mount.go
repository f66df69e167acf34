package nfs

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
)

// The procedures of MOUNT (RFC 1813, 5).
const procMount, procDump, procUnmount, procUnmountAll, procExport = 1, 2, 3, 4, 5

const (
	mountPathMax = 1024 // MNTPATHLEN
	// mountsMax is how many mounts are remembered.
	mountsMax = 4096
	// listDatagramMax is after how many bytes a list ends over UDP: the RPC library of clients takes 8,800.
	listDatagramMax = 6 << 10
)

// mounts is who has said to this gateway that he mounts what. It decides nothing: showmount shows it.
type mounts struct {
	mu  sync.Mutex
	all []mounting // the oldest first
}

type mounting struct {
	by   netip.Addr
	path string
}

func (m *mounts) add(x mounting) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.all, x) {
		m.all = append(m.all[max(0, len(m.all)+1-mountsMax):], x)
	}
}

// remove forgets a mount, or without a path all of a client.
func (m *mounts) remove(x mounting) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = slices.DeleteFunc(m.all, func(o mounting) bool { return o == x || o.by == x.by && x.path == "" })
}

func (m *mounts) list() []mounting {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.all)
}

// serveMount carries out a call of MOUNT.
func (c *request) serveMount() oncrpc.Status {
	x := mounting{by: c.call.Conn.Remote.Addr()}
	var sent string
	if c.call.Procedure == procMount || c.call.Procedure == procUnmount {
		if sent = string(c.r.Opaque(mountPathMax)); c.r.Err() != nil {
			return oncrpc.MalformedArgs
		}
		x.path = path.Clean("/" + sent)
	}
	switch c.call.Procedure {
	case procMount:
		return c.mount(x, sent)
	case procDump:
		c.listMounts()
	case procUnmount, procUnmountAll:
		c.s.v3.mounts.remove(x)
	case procExport:
		c.listExports()
	default:
		return oncrpc.NoProcedure
	}
	return oncrpc.Success
}

// mount implements MNT for a path as the client sent it.
func (c *request) mount(x mounting, sent string) oncrpc.Status {
	if c.call.Version != mountProgram.Version {
		return oncrpc.NoProcedure
	}
	switch st := status3(c.walk(sent)); st {
	case ok:
		if !c.exports.isSecret(x.path) { // DUMP shows the path to every program at the client's address
			c.s.v3.mounts.add(x)
		}
		c.w.Uint32(uint32(ok))
		c.w.Opaque(c.s.handle(&c.cur))
		list := c.cur.rule.Flavors()
		c.w.Uint32(uint32(len(list)))
		for _, name := range list {
			c.w.Uint32(pseudoFlavors[name])
		}
	case errDelay:
		return oncrpc.HangUp
	case errStale:
		c.logRefusal(x.path, st)
		c.w.Uint32(uint32(errNoEnt))
	default:
		c.logRefusal(x.path, st)
		c.w.Uint32(uint32(st))
	}
	return oncrpc.Success
}

// fromHere tells whether the call is made on the gateway's own machine.
func (c *request) fromHere() bool {
	from := c.call.Conn.Remote.Addr()
	return from == c.call.Conn.Local.Addr() || from == netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// shown returns the exports that the client's machine may know of, in order.
func (c *request) shown() []*export {
	all := slices.SortedFunc(maps.Values(c.exports.roots), func(a, b *export) int { return cmp.Compare(a.Mount, b.Mount) })
	return slices.DeleteFunc(all, func(x *export) bool { return !c.fromHere() && x.Rule(c.call.Conn.Remote.Addr()) == nil })
}

// another begins one more entry of a list, if it fits.
func (c *request) another() bool {
	fits := !c.call.Conn.Datagram() || c.w.Len() < listDatagramMax
	if fits {
		c.w.Bool(true)
	}
	return fits
}

func (c *request) listExports() {
	for _, x := range c.shown() {
		if len(x.Mount) > mountPathMax || !c.another() {
			continue
		}
		c.w.Text(x.Mount)
		everyone := slices.ContainsFunc(x.Rules, func(r admin.ExportRule) bool { return r.To == admin.AllAddresses })
		for _, r := range x.Rules {
			if !everyone && c.another() {
				c.w.Text(r.To)
			}
		}
		c.w.Bool(false)
	}
	c.w.Bool(false)
}

// listMounts implements DUMP. A client learns of its own.
func (c *request) listMounts() {
	for _, x := range c.s.v3.mounts.list() {
		if (c.fromHere() || x.by == c.call.Conn.Remote.Addr()) && c.another() {
			c.w.Text(x.by.String())
			c.w.Text(x.path)
		}
	}
	c.w.Bool(false)
}
