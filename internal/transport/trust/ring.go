// Package trust decides who the other side of a connection is. It has the masters'
// authority, the certificates of nodes and keys, tokens, and the TLS handshake in which two
// processes show one of these, or the cluster's secret, to each other. What a holder may ask
// for is decided by whoever is asked.
//
// No date of a certificate is looked at, since a clock may be wrong by any amount: a
// certificate is good until it is revoked. docs/internals/protocol/trust.md has the rest.
//
// Ring.mu is taken last. Nothing here survives a crash.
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
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Ring is what a process can show, and what it knows of whom to believe.
type Ring struct {
	shared     *realm // of the secret, or of a token; may be nil
	credential atomic.Pointer[Credential]
	trust      atomic.Pointer[wire.Trust]
	find       func() // sets the two anew; may be nil
	grants     grantCache
	informed   atomic.Bool // trust has come from the masters since this process started

	findSuccessorKey atomic.Pointer[func(wire.KeyID) ([]byte, error)] // see AcceptPredecessors

	mu       sync.Mutex
	tokens   map[string]*realm // by protocol
	watchers []*func()
}

// NewRing returns the ring of who has the cluster's secret, a credential, or both.
func NewRing(secret []byte, c *Credential) *Ring {
	r := &Ring{tokens: map[string]*realm{}}
	if len(secret) > 0 {
		r.shared = sharedRealm(protocolSecret, secret, wire.Holder{})
	}
	r.credential.Store(c)
	r.trust.Store(&wire.Trust{})
	return r
}

// Credential returns the ring's credential, nil if it has none.
func (r *Ring) Credential() *Credential { return r.credential.Load() }

// SetCredential replaces the ring's credential.
func (r *Ring) SetCredential(c *Credential) {
	r.credential.Store(c)
	r.changed()
}

// Certificate returns the ring's certificate for other protocols, nil if it has none.
func (r *Ring) Certificate() *tls.Certificate {
	if c := r.Credential(); c != nil {
		return &c.certificate
	}
	return nil
}

// Trust returns what was last heard from the masters. It must not be changed.
func (r *Ring) Trust() *wire.Trust { return r.trust.Load() }

// SetTrust takes in what the masters say, unless something later was heard.
func (r *Ring) SetTrust(t *wire.Trust) {
	if t.Version != 0 {
		defer r.informed.Store(true)
	}
	for {
		old := r.trust.Load()
		if t.Version == 0 || t.Version <= old.Version && bytes.Equal(t.Authority, old.Authority) {
			return
		}
		if r.trust.CompareAndSwap(old, t) {
			r.changed()
			return
		}
	}
}

// OnChange has f called after every change of Trust or Credential, until stop is. f must
// not wait.
func (r *Ring) OnChange(f func()) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers = append(r.watchers, &f)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.watchers = slices.DeleteFunc(r.watchers, func(w *func()) bool { return w == &f })
	}
}

func (r *Ring) changed() {
	r.mu.Lock()
	watchers := slices.Clone(r.watchers)
	r.mu.Unlock()
	for _, f := range watchers {
		(*f)()
	}
}

// Holder returns whose certificate is the first of a chain, if the cluster's authority
// has signed it.
func (r *Ring) Holder(chain [][]byte) (wire.Holder, error) {
	c := r.Credential()
	if c == nil {
		return wire.Holder{}, errNoCertificate
	}
	if len(chain) == 0 {
		return wire.Holder{}, refused("the peer presented no certificate")
	}
	_, h, err := parseCertificate(chain[0], c.authority, members...)
	return h, err
}

// Admits tells whether a holder may be at the other end of a connection with addr,
// host:port, and otherwise why not, as an ashlar.Auth.
func (r *Ring) Admits(h *wire.Holder, addr string) error { return Admits(r.Trust(), h, addr) }

// Admits is Ring.Admits of a ring that knows t.
func Admits(t *wire.Trust, h *wire.Holder, addr string) error {
	_, revoked := slices.BinarySearch(t.Revoked, h.ID)
	switch {
	case h.Kind == wire.HolderSecret && t.SecretRetired:
		return refused("the cluster secret was retired; clients need a key from `ashlar key create`, and nodes need a token from `ashlar node token`")
	case revoked && h.Kind == wire.HolderNode:
		return refused("the certificate of node %s was revoked; run `ashlar node join TOKEN` on that node to get a new one", h.Name)
	case revoked:
		return refused("key %s was revoked", h.Name)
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
var ErrOtherCluster = errors.New("the client's key belongs to a different cluster than the server")

var errNoCertificate = ashlar.E("handshake", ashlar.NotReady, "", errors.New("the node has no certificate yet"))

func refused(format string, args ...any) error {
	return ashlar.E("handshake", ashlar.Auth, "", fmt.Errorf(format, args...))
}
