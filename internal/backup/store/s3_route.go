package store

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// route is where requests go, and the region for which they are signed.
type route struct{ host, region string }

const regionPattern = `[a-z]{2}(?:-[a-z]+)+-[0-9]+`

var (
	providerRegion = regexp.MustCompile(`^` + regionPattern + `$`)
	// providerHost matches the endpoints of the providers that redirect requests between their regions.
	// The groups are the dual-stack label, the region and the provider's domain.
	providerHost = regexp.MustCompile(`^s3(\.dualstack)?(?:[.-](` + regionPattern + `))?(\.amazonaws\.com|\.amazonaws\.com\.cn|\.wasabisys\.com)$`)
)

// redirect returns the route that an error asks for, or nil.
//
// A request carries a signature and perhaps a session token, so it never goes to a host just because a
// response names it. Only the region is taken from the response. The host changes only to the endpoint
// that the configured provider has in that region.
func (b *bucket) redirect(via *route, err error) *route {
	e, ok := errors.AsType[*serverError](err)
	if !ok || e.status/100 != 3 && e.status != http.StatusBadRequest {
		return nil
	}
	next := route{via.host, e.Region}
	if provider := providerHost.FindStringSubmatch(via.host); provider != nil && b.base.Scheme == "https" {
		if next.region = cmp.Or(next.region, b.regionOfHost(e.location)); providerRegion.MatchString(next.region) {
			next.host = "s3" + provider[1] + "." + next.region + provider[3]
		}
	}
	if next.region == "" || next == *via {
		return nil
	}
	return &next
}

// regionOfHost returns the region in the name of a provider's endpoint, or "".
func (b *bucket) regionOfHost(host string) string {
	if m := providerHost.FindStringSubmatch(strings.TrimPrefix(host, b.name+".")); m != nil {
		return m[2]
	}
	return ""
}

// url returns the address of a request.
func (b *bucket) url(via *route, r request) string {
	u := url.URL{Scheme: b.base.Scheme, Host: via.host, RawQuery: r.query.Encode()}
	if b.config.VirtualHosted {
		u.Host = b.name + "." + u.Host
	} else {
		u.Path = "/" + b.name
	}
	if r.key != "" || u.Path == "" {
		u.Path += "/" + r.key
	}
	return u.String()
}
