package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/miekg/dns"
)

// Ask asks a server, or a resolver, for the addresses of a name. It fails if there are none.
func Ask(ctx context.Context, server netip.AddrPort, name string) (out []netip.Addr, err error) {
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		q := new(dns.Msg).SetQuestion(name+".", kind)
		r, _, err := new(dns.Client).ExchangeContext(ctx, q, server.String())
		if err == nil && r.Truncated {
			r, _, err = (&dns.Client{Net: "tcp"}).ExchangeContext(ctx, q, server.String())
		}
		if err != nil {
			return nil, err
		}
		if r.Rcode != dns.RcodeSuccess {
			return nil, fmt.Errorf("the DNS server returned %s", dns.RcodeToString[r.Rcode])
		}
		for _, rr := range r.Answer {
			if rr.Header().Rrtype != kind {
				continue
			}
			if addr, err := netip.ParseAddr(dns.Field(rr, 1)); err == nil {
				out = append(out, addr)
			}
		}
	}
	if len(out) == 0 {
		return nil, errors.New("the DNS server returned no address for the name")
	}
	return out, nil
}
