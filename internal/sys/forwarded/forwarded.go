// Package forwarded reads the headers that HTTP proxies add to a request.
package forwarded

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Client returns the address of the client for which peer has forwarded a request. It returns the zero
// address if peer is not one of the trusted proxies, or if the request names no client.
//
// Each proxy appends the address of its own peer to X-Forwarded-For. So the client is the last entry that
// is not a trusted proxy, and it may have forged all earlier entries.
func Client(peer netip.Addr, h http.Header, proxies []netip.Prefix) (client netip.Addr, _ error) {
	trusted := func(a netip.Addr) bool {
		return slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	if !trusted(peer) || h["X-Forwarded-For"] == nil {
		return netip.Addr{}, nil
	}
	for _, entry := range slices.Backward(listHeader(h, "X-Forwarded-For")) {
		addr, err := netip.ParseAddr(entry)
		if withPort, portErr := netip.ParseAddrPort(entry); portErr == nil {
			addr, err = withPort.Addr(), nil
		}
		if err != nil {
			return netip.Addr{}, fmt.Errorf("header X-Forwarded-For of a trusted proxy has the entry %.64q, which is not an IP address", entry)
		}
		if client = addr.Unmap().WithZone(""); !trusted(client) {
			break
		}
	}
	return client, nil
}

// Secure reports whether the client uses HTTPS. Some proxies append to the client's value, so every entry counts.
func Secure(h http.Header) bool {
	return !slices.ContainsFunc(listHeader(h, "X-Forwarded-Proto"), func(p string) bool { return !strings.EqualFold(p, "https") })
}

// listHeader returns the comma-separated entries of all lines of a header. A missing header has one empty entry.
func listHeader(h http.Header, name string) []string {
	entries := strings.Split(strings.Join(h[name], ","), ",")
	for i, e := range entries {
		entries[i] = strings.TrimSpace(e)
	}
	return entries
}
