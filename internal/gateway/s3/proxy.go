package s3

import (
	"net/http"
	"net/netip"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/sys/forwarded"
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

// forwardedOrigin returns the origin of a request from peer, which may be a trusted proxy.
func forwardedOrigin(peer origin, h http.Header, proxies []netip.Prefix) (origin, error) {
	switch client, err := forwarded.Client(peer.addr, h, proxies); {
	case err != nil:
		return peer, s3err.InvalidRequest.New("The %v.", err)
	case client.IsValid():
		return origin{addr: client, secure: forwarded.Secure(h)}, nil
	}
	return peer, nil
}
