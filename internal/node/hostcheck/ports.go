package hostcheck

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// port is a TCP port that a node listens on.
type port struct {
	purpose string
	addr    string
	level   Level  // of a conflict
	advice  string // how to end a conflict, other than by stopping the program
}

// ports lists the ports of the node. The node runs without any of them but the first.
func (h Host) ports() []port {
	n := h.Node
	ports := []port{
		{"cluster", n.Listen, Error, "change listen and advertise in ashlar.toml"},
		{"console", n.Console.Listen, Warning, "change listen under [console] in ashlar.toml"},
	}
	if g := n.Gateway; g != nil {
		for _, portal := range g.Portals {
			ports = append(ports, port{"iSCSI", portal, Warning, "change portals under [gateway] in ashlar.toml"})
		}
		http, https := g.S3Addresses()
		ports = append(ports,
			port{"NFS", g.NFS, Warning, "change nfs under [gateway] in ashlar.toml"},
			port{"S3", http, Warning, "change s3 under [gateway] in ashlar.toml"},
			port{"S3 HTTPS", https, Warning, "change s3_https under [gateway] in ashlar.toml"})
		if g.SMB == nil || *g.SMB {
			const advice = "set enabled = false under [smb] in ashlar.toml"
			ports = append(ports, port{"SMB", ":445", Warning, advice}, port{"CTDB", ":4379", Warning, advice})
		}
	}
	return slices.DeleteFunc(ports, func(p port) bool { return p.addr == "" })
}

func (h Host) portChecks() []Check {
	if h.Node == nil {
		return nil
	}
	return []Check{{"ports", "the ports", h.checkPorts}}
}

// checkPorts reads the kernel's table of sockets. Binding a port instead could make a starting node fail.
func (h Host) checkPorts(ctx context.Context, f *Findings) {
	v4, err := os.ReadFile("/proc/self/net/tcp")
	if err != nil {
		f.Addf(Note, "check the ports with `ss -ltnp`", "cannot list the ports that are in use: %v", err)
		return
	}
	v6, _ := os.ReadFile("/proc/self/net/tcp6") // missing if IPv6 is off
	listeners := parseListeners(string(v4) + string(v6))
	var owners map[string]process
	for _, p := range h.ports() {
		i := slices.IndexFunc(listeners, conflictsWith(ctx, p.addr))
		if i < 0 {
			f.OKf("the %s port %s is free", p.purpose, p.addr)
			continue
		}
		if owners == nil {
			owners = socketOwners()
		}
		switch owner, known := owners[listeners[i].inode]; {
		case !h.New && owner.belongsToNode():
			f.OKf("the %s port %s is open in %s", p.purpose, p.addr, owner)
		case known:
			f.Addf(p.level, "stop that program, or "+p.advice, "the %s port %s is in use by %s", p.purpose, p.addr, owner)
		case !h.New && os.Geteuid() != 0:
			f.Addf(Note, "run the check as root", "the %s port %s is in use by a process of another user, which may be the node", p.purpose, p.addr)
		default:
			f.Addf(p.level, "find the program with `ss -ltnp` and stop it, or "+p.advice, "the %s port %s is in use by the kernel or an unknown process", p.purpose, p.addr)
		}
	}
}

// listener is a listening TCP socket.
type listener struct {
	addr  netip.AddrPort
	inode string
}

// conflictsWith returns a function that reports whether a listener prevents listening on a valid host:port.
func conflictsWith(ctx context.Context, addr string) func(listener) bool {
	host, number, _ := net.SplitHostPort(addr)
	var ips []netip.Addr
	if host != "" {
		ctx, cancel := context.WithTimeout(ctx, Timeout/10)
		defer cancel()
		ips, _ = net.DefaultResolver.LookupNetIP(ctx, "ip", host) // checkHost reports a failure
	}
	n, _ := strconv.Atoi(number)
	return func(l listener) bool {
		overlaps := func(ip netip.Addr) bool { return ip.Unmap().IsUnspecified() || ip.Unmap() == l.addr.Addr() }
		return int(l.addr.Port()) == n && (host == "" || l.addr.Addr().IsUnspecified() || slices.ContainsFunc(ips, overlaps))
	}
}

// parseListeners returns the listening sockets in a table in the format of /proc/net/tcp.
func parseListeners(table string) (out []listener) {
	const local, state, inode, listening = 1, 3, 9, "0A"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) <= inode || fields[state] != listening {
			continue
		}
		host, port, _ := strings.Cut(fields[local], ":")
		raw, _ := hex.DecodeString(host)
		for i := 0; i+4 <= len(raw); i += 4 { // the kernel prints 32-bit words in its own byte order
			binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
		}
		ip, ok := netip.AddrFromSlice(raw)
		if number, err := strconv.ParseUint(port, 16, 16); ok && err == nil {
			out = append(out, listener{netip.AddrPortFrom(ip.Unmap(), uint16(number)), fields[inode]})
		}
	}
	return out
}

// process is the ID of a process.
type process string

func (p process) read(file string) string {
	b, _ := os.ReadFile(filepath.Join("/proc", string(p), file)) // the process may have ended
	return strings.TrimSpace(string(b))
}

// String returns the name and the ID of the process.
func (p process) String() string { return fmt.Sprintf("%s (process %s)", p.read("comm"), string(p)) }

// parent returns the parent process, or "" if the process has ended.
func (p process) parent() process {
	_, rest, _ := strings.Cut(p.read("status"), "\nPPid:\t")
	parent, _, _ := strings.Cut(rest, "\n")
	return process(parent)
}

// belongsToNode reports whether the process is Ashlar, or was started by it as Samba is.
func (p process) belongsToNode() bool {
	const generations = 4
	for range generations {
		if p == "" {
			break
		}
		if name := p.read("comm"); name == "ashlar" || name == process("self").read("comm") {
			return true
		}
		p = p.parent()
	}
	return false
}

// socketOwners maps the inodes of sockets to a process that has them open, as far as this user may see.
// It prefers a parent to its child, because the floating address watchdog holds the node's listeners too.
func socketOwners() map[string]process {
	owners := map[string]process{}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, p := range processes {
		dir := filepath.Join(p, "fd")
		descriptors, _ := os.ReadDir(dir) // fails for a process of another user
		for _, d := range descriptors {
			target, _ := os.Readlink(filepath.Join(dir, d.Name()))
			if inode, ok := strings.CutPrefix(target, "socket:["); ok {
				inode, holder := strings.TrimSuffix(inode, "]"), process(filepath.Base(p))
				if owner, known := owners[inode]; !known || holder.parent() != owner {
					owners[inode] = holder
				}
			}
		}
	}
	return owners
}
