package admin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// PublicAccessBlock limits public access to a bucket. It has the same settings as in Amazon S3.
// Bucket.PublicRead counts as a public policy.
type PublicAccessBlock struct {
	BlockPublicACLs       bool `json:"block_public_acls"`       // refuse requests that set a public ACL
	IgnorePublicACLs      bool `json:"ignore_public_acls"`      // existing public ACLs grant nothing
	BlockPublicPolicy     bool `json:"block_public_policy"`     // refuse a new public policy
	RestrictPublicBuckets bool `json:"restrict_public_buckets"` // a public policy grants rights only to the keys that it names
}

// Block returns the public access block. All its settings are off if the bucket has none.
func (b *Bucket) Block() PublicAccessBlock {
	if b.PublicAccessBlock == nil {
		return PublicAccessBlock{}
	}
	return *b.PublicAccessBlock
}

// HonorsACLs reports whether public ACLs grant access.
func (b *Bucket) HonorsACLs() bool { return b.ACLs && !b.Block().IgnorePublicACLs }

var bucketLocation = lazyregexp.New(`^[A-Za-z0-9._:-]{0,64}$`)

// CheckBucketLocation fails with [ashlar.Invalid] unless a text can be Bucket.Location.
func CheckBucketLocation(location string) error {
	if bucketLocation.MatchString(location) {
		return nil
	}
	return ashlar.E("location", ashlar.Invalid, strconv.Quote(wire.Clip(location, 80)),
		errors.New("a location has at most 64 letters, digits and characters of ._:-, such as eu-west-1"))
}

// trustedProxiesMax bounds the work for each S3 request.
const trustedProxiesMax = 256

// TrustedProxies returns the networks of the HTTP proxies that may report the addresses of S3 clients.
func (c *Conn) TrustedProxies(ctx context.Context) ([]netip.Prefix, error) {
	var proxies wire.TrustedProxies
	d, err := state.Find(ctx, c, wire.ProxiesDocument)
	if err == nil && d.Version != 0 {
		err = state.Decode(d, &proxies)
	}
	return proxies.Networks, err
}

// CheckTrustedProxies fails with [ashlar.Invalid] unless [Conn.SetTrustedProxies] accepts the networks.
func CheckTrustedProxies(networks []netip.Prefix) error {
	if len(networks) > trustedProxiesMax {
		return ashlar.E("trusted proxies", ashlar.Invalid, "", fmt.Errorf("the limit is %d addresses and networks", trustedProxiesMax))
	}
	for _, p := range networks {
		var rule string
		switch {
		case !p.IsValid() || p.Addr().Is4In6():
			rule = "expected an IPv4 or IPv6 network, such as 10.0.0.5/32"
		case p.Bits() == 0:
			rule = "every client could forge its address; name only the proxies"
		default:
			continue
		}
		return ashlar.E("trusted proxy", ashlar.Invalid, p.String(), errors.New(rule))
	}
	return nil
}

// SetTrustedProxies replaces the trusted proxies. For a request from one of them, the S3 gateways take the
// client's address and protocol from the headers X-Forwarded-For and X-Forwarded-Proto.
func (c *Conn) SetTrustedProxies(ctx context.Context, networks []netip.Prefix) error {
	if err := CheckTrustedProxies(networks); err != nil {
		return err
	}
	return state.Change(ctx, c, wire.ProxiesDocument, func(p *wire.TrustedProxies) { p.Networks = networks })
}
