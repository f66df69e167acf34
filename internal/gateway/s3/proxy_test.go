package s3

import (
	"net/http"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

const forwardedFor, forwardedProto = "X-Forwarded-For", "X-Forwarded-Proto"

var testProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("127.0.0.1/32")}

func TestTheClientIsTheLastAddressThatIsNoTrustedProxy(t *testing.T) {
	for _, c := range []struct {
		peer   string
		header []string
		want   string // empty for a refusal
		secure bool
	}{
		{"192.0.2.1", []string{forwardedFor, "10.0.0.1", forwardedProto, "http"}, "192.0.2.1", true},
		{"10.0.0.1", nil, "10.0.0.1", true},
		{"10.0.0.1", []string{forwardedFor, "192.0.2.1"}, "192.0.2.1", false},
		{"10.0.0.1", []string{forwardedFor, "junk, 198.51.100.1, 192.0.2.1,10.0.0.2", forwardedProto, "HTTPS"}, "192.0.2.1", true},
		{"10.0.0.1", []string{forwardedFor, "198.51.100.1", forwardedFor, "192.0.2.1:80", forwardedProto, "https", forwardedProto, "http"}, "192.0.2.1", false},
		{"10.0.0.1", []string{forwardedFor, "[2001:db8::1]:443, ::ffff:10.0.0.2"}, "2001:db8::1", false},
		{"10.0.0.1", []string{forwardedFor, "192.0.2.1, unknown"}, "", false},
		{"10.0.0.1", []string{forwardedFor, ""}, "", false},
	} {
		got, err := forwardedOrigin(origin{addr: netip.MustParseAddr(c.peer), secure: true}, s3test.Header(c.header...), testProxies)
		if (err != nil) != (c.want == "") || err == nil && (got.addr.String() != c.want || got.secure != c.secure) {
			t.Errorf("%q from %s: got %+v, %v", c.header, c.peer, got, err)
		}
	}
}

func FuzzForwardedHeaders(f *testing.F) {
	f.Add("198.51.100.1, [fe80::1%eth0]:1", "https,https")
	f.Fuzz(func(t *testing.T, sent, proto string) {
		proxy, client := origin{addr: netip.MustParseAddr("10.0.0.1")}, origin{addr: netip.MustParseAddr("192.0.2.1")}
		h := http.Header{forwardedFor: {sent}, forwardedProto: {proto}}
		refusedProperly(t, second(forwardedOrigin(proxy, h, testProxies)))
		h.Add(forwardedFor, client.addr.String())
		h.Add(forwardedProto, "http")
		if got, err := forwardedOrigin(proxy, h, testProxies); err != nil || got != client {
			t.Errorf("the client's headers have made it %+v: %v", got, err)
		}
	})
}

func (w *world) proxies() {
	office := []string{forwardedFor, "192.0.2.7", forwardedProto, "https"}
	remote := w.as(w.newKey(admin.S3Key{Buckets: []string{w.Name}, From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}))
	w.ok(put, "k", "data")
	w.ok(put, "?policy", w.policy(`"Effect":"Allow","Principal":"*","Action":"s3:GetObject",`+
		`"Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"},"Bool":{"aws:SecureTransport":"true"}}`))
	w.anonymous().fails(s3err.AccessDenied, get, "k", "", office...)
	remote.fails(s3err.AccessDenied, get, "k", "", office...)

	w.must(w.admin.SetTrustedProxies(w.ctx, testProxies))
	defer func() { w.must(w.admin.SetTrustedProxies(w.ctx, nil)) }()
	w.must(second(w.server.catalog.refresh(w.ctx)))
	w.anonymous().ok(get, "k", "", office...)
	w.anonymous().fails(s3err.AccessDenied, get, "k", "", office[:2]...)
	w.anonymous().fails(s3err.AccessDenied, get, "k", "", append(office, forwardedFor, "198.51.100.1")...)
	remote.fails(s3err.AccessDenied, get, "k", "")
	remote.ok(put, "?versioning", enableVersioning, office...)
	remote.ok(del, "?policy", "", office...)

	var commands string
	for e, err := range w.admin.Events(w.ctx, admin.EventQuery{Kinds: []string{"bucket"}}) {
		if w.must(err); e.Subject == w.Name && e.Addr == "192.0.2.7" {
			commands += e.Command + " "
		}
	}
	if commands != "PutBucketVersioning DeleteBucketPolicy " {
		w.t.Errorf("the event log names the client for %q", commands)
	}
}
