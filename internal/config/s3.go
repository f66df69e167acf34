package config

import (
	"cmp"
	"net"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

// The default ports of S3.
const (
	DefaultS3Port      = "9000"
	DefaultS3HTTPSPort = "9443"
)

// s3Off is the address that turns a listener off.
const s3Off = "off"

// S3 holds the S3 settings of a gateway. The zero value selects the defaults.
type S3 struct {
	// HTTP and HTTPS are host:port, "off", or empty for the default. See Gateway.S3Addresses.
	HTTP  string `toml:"s3"`
	HTTPS string `toml:"s3_https"`
	// Certificate and Key are PEM files. Without them the gateway presents the node's certificate.
	Certificate string `toml:"s3_certificate"`
	Key         string `toml:"s3_key"`
	// Domains are the DNS names under which BUCKET.NAME addresses a bucket.
	Domains []string `toml:"s3_domains"`
}

// S3Addresses returns the listen addresses for S3. An address is empty if its protocol is off.
func (g *Gateway) S3Addresses() (http, https string) {
	host, _, _ := net.SplitHostPort(g.Portals[0]) // checked with the portals
	resolve := func(addr, port string) string {
		if addr == s3Off {
			return ""
		}
		return cmp.Or(addr, net.JoinHostPort(host, port))
	}
	return resolve(g.S3.HTTP, DefaultS3Port), resolve(g.S3.HTTPS, DefaultS3HTTPSPort)
}

func (s *S3) isSet() bool { return len(s.HTTP+s.HTTPS+s.Certificate+s.Key)+len(s.Domains) > 0 }

var domainName = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)

// domainMax leaves room for a bucket name in the longest DNS name.
const domainMax = 253 - 64

// validate checks the settings from a file and stores them in g.
func (s *S3) validate(g *Gateway, src *source, a *all) {
	g.S3 = S3{HTTP: s.HTTP, HTTPS: s.HTTPS}
	check := func(key, addr string) {
		if _, err := checkAddr(addr, true); err != nil && addr != "" && addr != s3Off {
			a.addf(src.at(key), key, `use host:port, such as ":9000", or "off"`, "%v", err)
		}
	}
	check("gateway.s3", s.HTTP)
	check("gateway.s3_https", s.HTTPS)
	if http, https := g.S3Addresses(); http != "" && http == https {
		a.addf(src.at("gateway"), "gateway.s3_https", `use different ports, or set one of them to "off"`, "HTTP and HTTPS both use %s", http)
	}
	if s.Certificate != "" {
		g.S3.Certificate, g.S3.Key = src.resolve(s.Certificate), src.resolve(cmp.Or(s.Key, s.Certificate))
	} else if s.Key != "" {
		a.addf(src.at("gateway.s3_key"), "gateway.s3_key", "set s3_certificate to the certificate file", "a key is set without a certificate")
	}
	for _, d := range s.Domains {
		name := strings.ToLower(strings.TrimSuffix(d, "."))
		if len(name) > domainMax || !domainName.MatchString(name) {
			a.addf(src.at("gateway.s3_domains"), "gateway.s3_domains", `use a DNS name without a wildcard, such as "s3.example.com"`, "invalid value %q", d)
		}
		g.S3.Domains = append(g.S3.Domains, name)
	}
}

// write passes the lines of the settings that are set to line.
func (s *S3) write(line func(format string, args ...any)) {
	if s.HTTP != "" {
		line("s3       = %q", s.HTTP)
	}
	if s.HTTPS != "" {
		line("s3_https = %q", s.HTTPS)
	}
	if s.Certificate != "" {
		line("s3_certificate = %q", s.Certificate)
		line("s3_key = %q", s.Key)
	}
	if len(s.Domains) > 0 {
		line("s3_domains = %s", list(s.Domains))
	}
}
