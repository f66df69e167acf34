//go:build linux

package smb

import (
	"context"
	"net/netip"
	"strconv"
	"strings"
)

// session is a login at any SMB gateway.
type session struct {
	process string // as smbcontrol(1) takes it
	uid     string
	from    netip.AddrPort
}

// sessions returns all that are complete.
func sessions(ctx context.Context) ([]session, error) {
	text, err := tool(ctx, "smbstatus", "-s", confFile, "--processes", "--numeric")
	if err != nil {
		return nil, err
	}
	return parseSessions(text), nil
}

// parseSessions reads lines like "0:1234 2001 100 laptop (ipv4:10.0.0.9:49152) SMB3_11 ...".
func parseSessions(text string) (all []session) {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		if uid, err := strconv.ParseUint(f[1], 10, 32); err != nil || uid == 1<<32-1 { // a heading, or a login under way
			continue
		}
		s := session{process: f[0], uid: f[1]}
		if at := strings.LastIndex(line, "(ipv"); at >= 0 {
			peer, _, _ := strings.Cut(line[at+1:], ")")
			s.from, _ = parsePeer(peer)
			s.from = netip.AddrPortFrom(s.from.Addr().WithZone(""), s.from.Port())
		}
		all = append(all, s)
	}
	return all
}

// parsePeer reads an end of a connection as Samba writes it: ipv6:fd00::1:49152.
func parsePeer(text string) (peer netip.AddrPort, ok bool) {
	_, text, _ = strings.Cut(text, ":")
	at := strings.LastIndex(text, ":")
	addr, err := netip.ParseAddr(text[:max(0, at)])
	port, perr := strconv.ParseUint(text[at+1:], 10, 16)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), err == nil && perr == nil && !strings.Contains(addr.Zone(), "/")
}
