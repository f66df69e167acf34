// Package policy parses and evaluates bucket policies.
//
// A principal is "*", or a key. A policy names a key by its name, by its access key, or as
// arn:aws:iam::ACCOUNT:user/NAME with any account. Package admin decides which key a name means.
package policy

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Policy is a valid bucket policy. A nil Policy has no statements. A Policy is safe for concurrent use.
type Policy struct {
	statements []statement
	needsTags  bool
}

type statement struct {
	deny       bool
	principals []string  // "*", names of keys and access keys
	actions    []pattern // in lower case
	resources  []pattern // BUCKET or BUCKET/KEY
	conditions []condition

	notPrincipal, notAction, notResource bool
}

// Request describes one action of an S3 request.
type Request struct {
	Action string // such as "s3:GetObject"
	Bucket string
	Key    string // empty for an action on the bucket

	KeyName, AccessKey string // empty for an anonymous request

	Source     netip.Addr
	Secure     bool
	TLSVersion uint16 // as in package tls
	Time       time.Time
	Header     http.Header
	Query      url.Values

	// SignatureVersion, AuthType and Signed come from the sigv4.Signature.
	SignatureVersion, AuthType string
	Signed                     time.Time

	ExistingTags []wire.Pair // needed only if Policy.NeedsExistingTags
	RequestTags  []wire.Pair
	Lock         wire.ObjectLock // the lock that the request sets
}

var tlsVersions = map[uint16]string{tls.VersionTLS10: "1.0", tls.VersionTLS11: "1.1", tls.VersionTLS12: "1.2", tls.VersionTLS13: "1.3"}

// Decision is the result of a policy for a request.
type Decision uint8

// The decisions.
const (
	None  Decision = iota // no statement applies
	Allow                 // a statement allows the request, and none denies it
	Deny                  // a statement denies the request
)

// Evaluate returns the decision of the policy.
func (p *Policy) Evaluate(r *Request) Decision {
	if p == nil {
		return None
	}
	action, resource := r.target()
	decision := None
	for i := range p.statements {
		if s := &p.statements[i]; s.applies(r, action, resource) {
			if s.deny {
				return Deny
			}
			decision = Allow
		}
	}
	return decision
}

// UnknownKey is neither a valid key name nor a valid access key.
const UnknownKey = "\x00"

// SelectsCaller reports whether a statement allows a request because of the key that has signed it.
// A principal, a condition or a policy variable can select the key. A statement that would also
// allow the request to an unknown key does not count.
func (p *Policy) SelectsCaller(r *Request) bool {
	action, resource := r.target()
	other := *r
	other.KeyName, other.AccessKey = UnknownKey, UnknownKey
	return p != nil && r.KeyName != "" && slices.ContainsFunc(p.statements, func(s statement) bool {
		return !s.deny && s.applies(r, action, resource) && !s.applies(&other, action, resource)
	})
}

// target returns the action and the resource in the form that statements match.
func (r *Request) target() (action, resource string) {
	if resource = r.Bucket; r.Key != "" {
		resource += "/" + r.Key
	}
	return strings.ToLower(r.Action), resource
}

func (s *statement) applies(r *Request, action, resource string) bool {
	named := slices.ContainsFunc(s.principals, func(p string) bool { return p == "*" || p == r.KeyName || p == r.AccessKey })
	return named != s.notPrincipal &&
		matchAny(s.actions, action, r) != s.notAction &&
		matchAny(s.resources, resource, r) != s.notResource &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return !c.holds(r) })
}

// NeedsExistingTags reports whether a decision can depend on Request.ExistingTags.
func (p *Policy) NeedsExistingTags() bool { return p != nil && p.needsTags }

// Public reports whether a statement allows something to everybody, without a condition that limits
// it to fixed keys or to small networks. As in AWS, statements that deny do not count.
func (p *Policy) Public() bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return !s.deny && slices.Contains(s.principals, "*") &&
			!slices.ContainsFunc(s.conditions, func(c condition) bool { return c.limitsCallers })
	})
}
