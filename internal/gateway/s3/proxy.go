package s3

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// origin describes the client of a request, which may be behind trusted proxies.
type origin struct {
	addr       netip.Addr
	secure     bool   // the client uses HTTPS
	tlsVersion uint16 // 0 if it is unknown
}

// directOrigin returns the origin of a request that came without a proxy.
func directOrigin(peer netip.Addr, in *http.Request) origin {
	if in.TLS == nil {
		return origin{addr: peer}
	}
	return origin{peer, true, in.TLS.Version}
}

// forwardedOrigin returns the origin of a request from peer. Each proxy appends the address of its own peer to
// X-Forwarded-For. So the client is the last entry that is not a trusted proxy, and it may have forged all
// earlier entries.
func forwardedOrigin(peer origin, h http.Header, proxies []netip.Prefix) (origin, error) {
	trusted := func(a netip.Addr) bool {
		return slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	if !trusted(peer.addr) || h["X-Forwarded-For"] == nil {
		return peer, nil
	}
	var client origin
	for _, entry := range slices.Backward(listHeader(h, "X-Forwarded-For")) {
		addr, err := netip.ParseAddr(entry)
		if withPort, portErr := netip.ParseAddrPort(entry); portErr == nil {
			addr, err = withPort.Addr(), nil
		}
		if err != nil {
			return peer, s3err.InvalidRequest.New("The header X-Forwarded-For of a trusted proxy has the entry %.64q, which is not an IP address.", entry)
		}
		if client.addr = addr.Unmap().WithZone(""); !trusted(client.addr) {
			break
		}
	}
	// Some proxies append to the client's value, so every entry counts.
	client.secure = !slices.ContainsFunc(listHeader(h, "X-Forwarded-Proto"), func(p string) bool { return !strings.EqualFold(p, "https") })
	return client, nil
}

// listHeader returns the comma-separated entries of all lines of a header. A missing header has one empty entry.
func listHeader(h http.Header, name string) []string {
	entries := strings.Split(strings.Join(h[name], ","), ",")
	for i, e := range entries {
		entries[i] = strings.TrimSpace(e)
	}
	return entries
}
