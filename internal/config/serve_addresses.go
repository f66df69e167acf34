package config

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

func (f *serveFile) addresses(c *Serve, src *source, a *all) {
	c.Listen = f.Listen
	if c.Listen == "" {
		c.Listen = net.JoinHostPort("", strconv.Itoa(DefaultPort))
	}
	host, err := checkAddr(c.Listen, true)
	if err != nil {
		a.addf(src.at("listen"), "listen", `use host:port, such as "0.0.0.0:9500"`, "%v", err)
	}
	names := f.masters(c, src, a)
	c.Advertise = f.Advertise
	if c.Advertise == "" {
		if addr, ok := names[f.Name]; ok {
			c.Advertise = addr
		} else {
			c.Advertise = c.Listen
		}
	}
	ahost, err := checkAddr(c.Advertise, false)
	switch {
	case err != nil && f.Advertise != "":
		a.addf(src.at("advertise"), "advertise", `use a host:port that other machines can reach, such as "10.0.0.1:9500"`, "%v", err)
	case err != nil || unspecified(ahost):
		a.addf(src.at("advertise"), "advertise", `use a host:port that other machines can reach, such as "10.0.0.1:9500"`,
			"missing, and other machines cannot connect to the listen address (%q)", host)
	}
	if addr, ok := names[f.Name]; ok && addr != c.Advertise {
		a.addf(src.at("advertise"), "advertise", "the two addresses must be equal", "the address is %q, but masters lists this node at %q", c.Advertise, addr)
	}
	if f.Pprof != "" {
		if _, err := checkAddr(f.Pprof, true); err != nil {
			a.addf(src.at("pprof"), "pprof", `use host:port, such as "127.0.0.1:6060"`, "%v", err)
		}
	}
}

// masters reads the list of masters and returns addresses by name.
func (f *serveFile) masters(c *Serve, src *source, a *all) map[string]string {
	const want = `list the masters, such as masters = ["n1=10.0.0.1:9500", "n2=10.0.0.2:9500", "n3=10.0.0.3:9500"]`
	names, addrs := map[string]string{}, map[string]string{}
	for _, s := range f.Masters {
		m, err := ParseMaster(s)
		if err != nil {
			a.addf(src.at("masters"), "masters", want, "%v", err)
			continue
		}
		if _, ok := names[m.Name]; ok {
			a.addf(src.at("masters"), "masters", "each master needs a unique name", "%q is listed twice", m.Name)
		}
		if other, ok := addrs[m.Addr]; ok {
			a.addf(src.at("masters"), "masters", "each master needs a unique address", "%s and %s both have the address %s", other, m.Name, m.Addr)
		}
		names[m.Name], addrs[m.Addr] = m.Addr, m.Name
		c.Masters = append(c.Masters, m)
	}
	switch n := len(f.Masters); {
	case n == 0:
		a.addf(src.at("masters"), "masters", want, "missing")
	case n > MastersMax:
		a.addf(src.at("masters"), "masters", "use 1, 3 or 5 masters", "%d masters are listed, but the limit is %d", n, MastersMax)
	}
	return names
}

// ParseMaster reads "name=host:port".
func ParseMaster(s string) (Master, error) {
	name, addr, ok := strings.Cut(s, "=")
	if !ok || !ValidName(name) {
		return Master{}, fmt.Errorf("%q is not in the form name=host:port", s)
	}
	if _, err := checkAddr(addr, false); err != nil {
		return Master{}, err
	}
	return Master{Name: name, Addr: addr}, nil
}

// checkAddr verifies host:port and returns the host. Only a listening
// address may leave the host out.
func checkAddr(s string, listen bool) (host string, err error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return "", fmt.Errorf("%q is not in the form host:port", s)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("%q has the invalid port %q (must be 1 to 65535)", s, port)
	}
	if host == "" && !listen {
		return "", fmt.Errorf("the address %q has no host", s)
	}
	return host, nil
}

func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
