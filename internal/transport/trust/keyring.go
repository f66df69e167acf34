// Package trust decides who the other side of a connection is. It has the masters'
// authority, the certificates of nodes and keys, tokens, and the TLS handshake in which two
// processes show one of these, or the cluster's secret, to each other. What a holder may ask
// for is decided by whoever is asked.
//
// No date of a certificate is looked at, since a clock may be wrong by any amount: a
// certificate is good until it is revoked. docs/internals/protocol/trust.md has the rest.
//
// KeyRing.mu is taken last.
package trust

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// KeyRing holds the credentials of a process, and the identities that it trusts.
type KeyRing struct {
	now    atomic.Pointer[contents] // replaced under mu
	source source
	grants grantCache

	findSuccessorKey atomic.Pointer[func(wire.KeyID) ([]byte, error)] // see AcceptPredecessors

	mu       sync.Mutex
	tokens   map[string]*realm // by protocol
	watchers []*func()
}

// contents is the state of a key ring. It is replaced, never changed.
type contents struct {
	secret []byte
	shared *realm // of the current secret, or of a token; may be nil
	// credentials has at most one for each CA. Only a node has two, during a rotation. The preferred one is first.
	credentials []*Credential
	trust       *wire.Trust
	informed    bool // trust is from the masters, and not from a file that may be outdated
}

// NewKeyRing returns the key ring of who has the cluster's secret, a credential, or both.
func NewKeyRing(secret []byte, c *Credential) *KeyRing {
	r, now := &KeyRing{tokens: map[string]*realm{}}, &contents{trust: &wire.Trust{}}
	if now.setSecret(secret); c != nil {
		now.credentials = []*Credential{c}
	}
	r.now.Store(now)
	return r
}

// update changes a copy of the contents, and notifies the watchers if it differs.
func (r *KeyRing) update(change func(*contents)) {
	r.mu.Lock()
	old := r.now.Load()
	c := *old
	change(&c)
	c.orderCredentials()
	r.now.Store(&c)
	r.mu.Unlock()
	if c.trust != old.trust || c.informed != old.informed || !bytes.Equal(c.secret, old.secret) || !slices.Equal(c.credentials, old.credentials) {
		r.changed()
	}
}

func (c *contents) setSecret(secret []byte) {
	if len(secret) > 0 && !bytes.Equal(secret, c.secret) {
		c.secret, c.shared = secret, sharedRealm(protocolSecret, vault.Parse(secret).Current, wire.Principal{})
	}
}

// orderCredentials puts the credential from the issuing CA first. If there is one, it discards those from replaced CAs.
func (c *contents) orderCredentials() {
	if first := c.credentialOf(c.trust.Authority); first != nil {
		others := slices.DeleteFunc(slices.Clone(c.credentials), func(o *Credential) bool { return o == first || !c.trust.Accepts(o.Authority()) })
		c.credentials = append([]*Credential{first}, others...)
	}
}

func (c *contents) credentialOf(authority []byte) *Credential {
	if i := slices.IndexFunc(c.credentials, func(o *Credential) bool { return o.Of(authority) }); i >= 0 {
		return c.credentials[i]
	}
	return nil
}

// Credential returns the key ring's preferred credential, nil if it has none.
func (r *KeyRing) Credential() *Credential {
	if all := r.now.Load().credentials; len(all) > 0 {
		return all[0]
	}
	return nil
}

// CredentialOf returns the key ring's credential from a CA, or nil.
func (r *KeyRing) CredentialOf(authority []byte) *Credential {
	return r.now.Load().credentialOf(authority)
}

// SetCredential replaces all credentials of the key ring.
func (r *KeyRing) SetCredential(c *Credential) {
	r.update(func(now *contents) { now.credentials = []*Credential{c} })
}

// AddCredential replaces the credential from the same CA. It keeps that from the other accepted CA.
func (r *KeyRing) AddCredential(c *Credential) {
	r.update(func(now *contents) {
		replaced := func(o *Credential) bool { return o.Of(c.Authority()) || !now.trust.Accepts(o.Authority()) }
		now.credentials = append(slices.DeleteFunc(slices.Clone(now.credentials), replaced), c)
	})
}

// Certificate returns the key ring's certificate for other protocols, nil if it has none. The chain leads to
// the earlier CAs too.
func (r *KeyRing) Certificate() *tls.Certificate {
	c, t := r.Credential(), r.Trust()
	if c == nil {
		return nil
	}
	out := c.certificate
	if c.Of(t.Authority) {
		out.Certificate = slices.Concat(out.Certificate, t.Bridges)
	}
	return &out
}

// Secret returns the cluster's secrets in the form of [vault.Secrets.Text], or nil.
func (r *KeyRing) Secret() []byte { return r.now.Load().secret }

// Trust returns what was last heard from the masters. It must not be changed.
func (r *KeyRing) Trust() *wire.Trust { return r.now.Load().trust }

// SetTrust takes in what the masters say, unless something later was heard.
func (r *KeyRing) SetTrust(t *wire.Trust) { r.Update(t, nil) }

// Update is SetTrust with the secrets that belong to t, which may be nil. The key ring never forgets a secret.
func (r *KeyRing) Update(t *wire.Trust, secret []byte) {
	r.update(func(c *contents) {
		// A restore that discards the keys starts again with another CA, and perhaps with a lower version.
		reset := t.Version != 0 && !t.Accepts(c.trust.Authority) && !c.trust.Accepts(t.Authority) && len(c.trust.Bridges) == 0
		if t.Version < c.trust.Version && !reset {
			return
		}
		if len(secret) > 0 {
			c.setSecret(vault.Parse(secret).With(vault.Parse(c.secret).All...).Text())
		}
		// Settings from a file lack the expired keys.
		if t.Version > c.trust.Version || reset || len(t.Expired) > len(c.trust.Expired) {
			c.trust = t
		}
		c.informed = c.informed || t.Version != 0
	})
}

// AllowsClearData reports whether the masters have told this process that data encryption is off.
func (r *KeyRing) AllowsClearData() bool {
	c := r.now.Load()
	return c.informed && !c.trust.EncryptData
}

// AddSecret adds a secret that is not in use yet.
func (r *KeyRing) AddSecret(secret []byte) {
	r.update(func(c *contents) { c.setSecret(vault.Parse(c.secret).With(secret).Text()) })
}

// Stored returns everything that a node must keep across a restart.
func (r *KeyRing) Stored() *Stored {
	c := r.now.Load()
	return &Stored{Credentials: c.credentials, Trust: c.trust, Secret: c.secret}
}

// Restore replaces the key ring's contents with those of a file. The key ring keeps its secret if s has none.
func (r *KeyRing) Restore(s *Stored) {
	r.update(func(c *contents) {
		c.credentials, c.trust, c.informed = s.Credentials, s.Trust, false
		c.setSecret(s.Secret)
	})
}

// OnChange has f called after every change of Trust or Credential, until stop is. f must
// not wait.
func (r *KeyRing) OnChange(f func()) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers = append(r.watchers, &f)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.watchers = slices.DeleteFunc(r.watchers, func(w *func()) bool { return w == &f })
	}
}

func (r *KeyRing) changed() {
	r.mu.Lock()
	watchers := slices.Clone(r.watchers)
	r.mu.Unlock()
	for _, f := range watchers {
		(*f)()
	}
}

// Principal returns whose certificate is the first of a chain, if the cluster's authority
// has signed it.
func (r *KeyRing) Principal(chain [][]byte) (h wire.Principal, err error) {
	if len(chain) == 0 {
		return wire.Principal{}, refused("the peer presented no certificate")
	}
	err = errNoCertificate
	for _, c := range r.now.Load().credentials {
		if _, h, err = parseChain(chain[:1], c.authority, members...); err == nil {
			break
		}
	}
	return h, err
}

// Admits tells whether a holder may be at the other end of a connection with addr,
// host:port, and otherwise why not, as an ashlar.Auth.
func (r *KeyRing) Admits(h *wire.Principal, addr string) error { return Admits(r.Trust(), h, addr) }

// Admits is KeyRing.Admits of a key ring that knows t.
func Admits(t *wire.Trust, h *wire.Principal, addr string) error {
	_, revoked := slices.BinarySearch(t.Revoked, h.ID)
	if h.Provisional != 0 && !revoked {
		_, revoked = slices.BinarySearch(t.Revoked, h.Provisional)
	}
	switch {
	case h.Kind == wire.PrincipalSecret && t.SecretRetired:
		return refused("the cluster secret was retired; a client needs a key from `ashlar key create`, and a node needs `ashlar node join` with a token from `ashlar node token`")
	case revoked && h.Kind == wire.PrincipalNode:
		return refused("the certificate of node %s was revoked; run `ashlar node join TOKEN` on that node to get a new one", h.Name)
	case revoked && slices.Contains(t.Expired, h.ID):
		return refused("key %s has expired; ask an administrator for a new key from `ashlar key create`", h.Name)
	case revoked:
		return refused("key %s was revoked", h.Name)
	case h.Authority != nil && len(t.Authority) > 0 && !t.Accepts(h.Authority):
		return refused("the certificate of %v is from a certificate authority that `ashlar trust rotate` has replaced", h)
	case len(h.From) == 0:
		return nil
	}
	from, _ := netip.ParseAddrPort(addr) // what is no address is in no range
	host := from.Addr().Unmap().WithZone("")
	if !slices.ContainsFunc(h.From, func(p netip.Prefix) bool { return p.Contains(host) }) {
		return refused("key %s may be used only from %v, not from %v", h.Name, h.From, host)
	}
	return nil
}

// ErrOtherCluster is the cause of a refusal by a server that does not know the authority of the client's key.
var ErrOtherCluster = errors.New("the client's key belongs to a different cluster than the server, or `ashlar trust rotate` has replaced its certificate authority; " +
	"a client then needs a key from `ashlar key create`, and a node needs `ashlar node join`")

var (
	errNoCertificate = ashlar.E("handshake", ashlar.NotReady, "", errors.New("the node has no certificate yet"))
	errRenewed       = ashlar.E("handshake", ashlar.NotReady, "", errors.New("another process has renewed the client's certificate"))
)

func refused(format string, args ...any) error {
	return ashlar.E("handshake", ashlar.Auth, "", fmt.Errorf(format, args...))
}
