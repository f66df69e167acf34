package trust

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Credential is a key pair with its certificate and that of the authority. It never changes.
type Credential struct {
	Principal wire.Principal
	Key       *KeyPair
	realm
	authority *x509.Certificate
}

// NewCredential puts together what belongs together. Certificates are DER. A provisional certificate
// needs the certificate of its voucher.
func NewCredential(key *KeyPair, certificate, authority []byte, voucher ...[]byte) (*Credential, error) {
	return newCredential(key, append([][]byte{certificate}, voucher...), authority, members...)
}

func newCredential(key *KeyPair, chain [][]byte, authority []byte, kinds ...wire.PrincipalKind) (*Credential, error) {
	root, err := x509.ParseCertificate(authority)
	if err != nil {
		return nil, errors.New("the CA certificate is damaged")
	}
	leaf, h, err := parseChain(chain, root, kinds...)
	if err != nil {
		return nil, errors.New("the certificate is damaged or was not issued by the CA certificate stored with it")
	}
	if !key.private.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("the certificate does not match the private key")
	}
	return &Credential{Principal: h, Key: key, authority: root, realm: realm{
		protocol:    protocolAuthority + IDOf(root.RawSubjectPublicKeyInfo).String(),
		certificate: tls.Certificate{Certificate: chain, PrivateKey: key.private, Leaf: leaf},
		principal: func(chain []*x509.Certificate) (wire.Principal, error) {
			return principalOfChain(chain, root, members...)
		},
	}}, nil
}

func (c *Credential) authorityID() wire.KeyID { return IDOf(c.authority.RawSubjectPublicKeyInfo) }

// Authority returns the certificate of the credential's CA, DER.
func (c *Credential) Authority() []byte { return c.authority.Raw }

// sameKey reports whether two credentials have the same key pair, and are of the same cluster.
func (c *Credential) sameKey(other *Credential) bool {
	return bytes.Equal(c.Key.Public, other.Key.Public) && bytes.Equal(c.authority.RawSubject, other.authority.RawSubject)
}

// Of tells whether the credential is of an authority, whose certificate is DER.
func (c *Credential) Of(authority []byte) bool { return bytes.Equal(c.authority.Raw, authority) }

// OfCluster tells whether the credential is of a cluster.
func (c *Credential) OfCluster(id ashlar.ClusterID) bool {
	return c.authority.Subject.CommonName == authorityName(id)
}

// Serves tells whether a node's certificate needs no renewal: it is of now, will be for
// months, and names all hosts.
func (c *Credential) Serves(now time.Time, hosts []string) bool {
	leaf := c.certificate.Leaf
	if c.Provisional() || now.Before(leaf.NotBefore) || now.After(leaf.NotAfter.Add(-nodeLife/3)) {
		return false
	}
	return !slices.ContainsFunc(hosts, func(host string) bool {
		return !slices.Contains(leaf.DNSNames, host) && !slices.ContainsFunc(leaf.IPAddresses, net.ParseIP(host).Equal)
	})
}
