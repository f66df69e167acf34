// Package trusttest gives tests certificates without masters.
package trusttest

import (
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cluster is an authority and its nodes, which hear of every change at once.
type Cluster struct {
	t         testing.TB
	authority *trust.Authority
	secret    []byte
	trust     *wire.Trust
	nodes     []*trust.KeyRing
}

// New returns a cluster whose nodes have a secret.
func New(t testing.TB, secret []byte) *Cluster {
	c := &Cluster{t: t, secret: secret, trust: &wire.Trust{Version: 1}}
	var err error
	c.authority, err = trust.NewAuthority(ashlar.ClusterID{1})
	c.check(err)
	c.trust.Authority = c.authority.Certificate()
	c.trust.GrantKey, err = c.authority.GrantKey()
	c.check(err)
	return c
}

func (c *Cluster) check(err error) {
	if err != nil {
		c.t.Fatal(err)
	}
}

// Authority returns the cluster's authority.
func (c *Cluster) Authority() *trust.Authority { return c.authority }

// Credential returns a new credential.
func (c *Cluster) Credential(h wire.Principal, hosts ...string) *trust.Credential {
	key, err := trust.NewKeyPair()
	c.check(err)
	der, err := c.authority.Issue(&wire.Certify{Principal: h, PublicKey: key.Public, Hosts: hosts}, time.Now())
	c.check(err)
	credential, err := trust.NewCredential(key, der, c.trust.Authority)
	c.check(err)
	return credential
}

// Node returns the key ring of a new node.
func (c *Cluster) Node(name string, hosts ...string) *trust.KeyRing {
	r := trust.NewKeyRing(c.secret, c.Credential(wire.Principal{Kind: wire.PrincipalNode, Name: name}, hosts...))
	r.SetTrust(c.trust)
	c.nodes = append(c.nodes, r)
	return r
}

// Key returns the key ring of a client with a new key.
func (c *Cluster) Key(name string, rights wire.Rights) *trust.KeyRing {
	return trust.NewKeyRing(nil, c.Credential(wire.Principal{Kind: wire.PrincipalKey, Name: name, Rights: rights}))
}

// Change changes what the nodes know.
func (c *Cluster) Change(f func(*wire.Trust)) {
	t := *c.trust
	t.Version++
	t.Revoked = slices.Clone(t.Revoked)
	f(&t)
	slices.Sort(t.Revoked)
	c.trust = &t
	for _, r := range c.nodes {
		r.SetTrust(&t)
	}
}

// Revoke revokes the credential of a key ring.
func (c *Cluster) Revoke(r *trust.KeyRing) {
	c.Change(func(t *wire.Trust) { t.Revoked = append(t.Revoked, r.Credential().Principal.ID) })
}
