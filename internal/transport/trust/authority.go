package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Dates are for clients of other protocols, which look at them. Those of the authority and
// of keys hold whatever a clock said when they were made; a node's certificate ends after
// nodeLife, and is renewed when a third of that is left.
var (
	beginning = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	never     = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280 §4.1.2.5
)

const nodeLife = 365 * 24 * time.Hour

// principalScheme is that of the URI, among the alternative names of a certificate, that is its
// wire.Principal in base 64.
const principalScheme = "ashlar-holder-1"

// IDOf returns the ID of a public key in the form of PKIX. It is never 0.
func IDOf(publicKey []byte) wire.KeyID {
	sum := sha256.Sum256(publicKey)
	return wire.KeyID(max(binary.BigEndian.Uint64(sum[:]), 1))
}

// KeyPair is a private key, and its public key in the form of PKIX.
type KeyPair struct {
	private *ecdsa.PrivateKey
	Public  []byte
}

// NewKeyPair makes a key pair of P-256, which every TLS 1.3 has (RFC 8446 §9.1).
func NewKeyPair() (*KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return keyPairOf(key)
}

func keyPairOf(key *ecdsa.PrivateKey) (*KeyPair, error) {
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	return &KeyPair{private: key, Public: public}, err
}

// parseKeyPair reads a private key in the form of PKCS #8.
func parseKeyPair(der []byte) (*KeyPair, error) {
	parsed, _ := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("the private key is damaged")
	}
	return keyPairOf(key)
}

// Authority signs the certificates of a cluster.
type Authority struct {
	certificate *x509.Certificate
	key         *KeyPair
	secret      []byte // the cluster secret that OpenAuthority has used
}

func authorityName(cluster ashlar.ClusterID) string { return "Ashlar cluster " + cluster.String() }

// NewAuthority makes the authority of a cluster.
func NewAuthority(cluster ashlar.ClusterID) (*Authority, error) {
	key, err := NewKeyPair()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{ // without a limit of the path length, which would forbid Bridge
		Subject: pkix.Name{CommonName: authorityName(cluster)}, NotBefore: beginning, NotAfter: never,
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.private.Public(), key.private)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	return &Authority{certificate: certificate, key: key}, err
}

// Certificate returns the authority's own certificate, DER.
func (a *Authority) Certificate() []byte { return a.certificate.Raw }

// GrantKey returns wire.Trust.GrantKey, which follows from the authority's key.
func (a *Authority) GrantKey() ([]byte, error) {
	b, err := a.key.private.Bytes()
	return derive(b, "ashlar grant key 1"), err
}

// Bridge signs the certificate of the CA that replaces a. With it, HTTPS and NFS clients that know only
// a can verify the nodes' new certificates. The cluster port never accepts it.
func (a *Authority) Bridge(next *Authority) ([]byte, error) {
	template := *next.certificate
	template.SerialNumber, template.AuthorityKeyId = nil, a.certificate.SubjectKeyId
	return x509.CreateCertificate(rand.Reader, &template, a.certificate, next.key.private.Public(), a.key.private)
}

// EncryptKey returns the authority's key, encrypted with the current cluster secret.
func (a *Authority) EncryptKey(secret []byte) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(a.key.private)
	return vault.New(secret, vault.Authority).Seal(string(a.certificate.Raw), der), err
}

// OpenAuthority is the reverse of EncryptKey.
func OpenAuthority(certificate, sealed, secret []byte) (*Authority, error) {
	der, used, err := vault.New(secret, vault.Authority).OpenWith(string(certificate), sealed)
	if err != nil {
		return nil, ashlar.E("decrypt the CA key", ashlar.Auth, "", errors.New("this master's cluster secret differs from the secret that was used for the encryption"))
	}
	a := &Authority{secret: used}
	if a.certificate, err = x509.ParseCertificate(certificate); err != nil {
		return nil, err
	}
	a.key, err = parseKeyPair(der)
	return a, err
}

// Secrets returns the cluster's secrets, with the one that has encrypted the authority's key as the current one.
func (a *Authority) Secrets(secret []byte) []byte {
	s := vault.Parse(secret)
	s.Current = a.secret
	return s.Text()
}

func parsePublicKey(der []byte) (*ecdsa.PublicKey, error) {
	parsed, _ := x509.ParsePKIXPublicKey(der)
	if public, ok := parsed.(*ecdsa.PublicKey); ok && public.Curve == elliptic.P256() {
		return public, nil
	}
	return nil, errors.New("the public key is not an ECDSA P-256 key")
}

// Issue signs the certificate that is asked for, and returns it as DER.
func (a *Authority) Issue(m *wire.Certify, now time.Time) ([]byte, error) {
	invalid := func(err error) error { return ashlar.E("certify", ashlar.Invalid, m.Principal.String(), err) }
	public, err := parsePublicKey(m.PublicKey)
	if err != nil {
		return nil, invalid(err)
	}
	h := m.Principal
	h.ID = IDOf(m.PublicKey)
	template, err := templateFor(h)
	if err != nil {
		return nil, invalid(err)
	}
	if h.Kind == wire.PrincipalNode {
		template.NotBefore, template.NotAfter = now.Add(-24*time.Hour), now.Add(nodeLife)
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		for _, host := range m.Hosts {
			if ip := net.ParseIP(host); ip != nil {
				template.IPAddresses = append(template.IPAddresses, ip)
			} else {
				template.DNSNames = append(template.DNSNames, host)
			}
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, public, a.key.private)
	if err != nil {
		return nil, invalid(err)
	}
	return der, nil
}

// templateFor returns the template of a client certificate that never expires.
func templateFor(h wire.Principal) (*x509.Certificate, error) {
	c := wire.Encoder(nil)
	h.Fields(c)
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: h.String()}, NotBefore: beginning, NotAfter: never,
		URIs:     []*url.URL{{Scheme: principalScheme, Opaque: base64.RawURLEncoding.EncodeToString(c.Bytes())}},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, BasicConstraintsValid: true,
	}, c.Err()
}

// members are the kinds of certificates that a cluster accepts from its own authority.
var members = []wire.PrincipalKind{wire.PrincipalNode, wire.PrincipalKey}

// parseChain parses a certificate, which the certificate of a voucher may follow, and verifies it.
func parseChain(der [][]byte, authority *x509.Certificate, kinds ...wire.PrincipalKind) (*x509.Certificate, wire.Principal, error) {
	chain, err := x509.ParseCertificates(slices.Concat(der...))
	if err != nil || len(chain) == 0 {
		return nil, wire.Principal{}, refused("the certificate is damaged: %v", err)
	}
	h, err := principalOfChain(chain, authority, kinds...)
	return chain[0], h, err
}

// principalOfChain is principalOf, but it also accepts the provisional certificate of a node.
func principalOfChain(chain []*x509.Certificate, authority *x509.Certificate, kinds ...wire.PrincipalKind) (wire.Principal, error) {
	h, err := principalOf(chain[0], authority, kinds...)
	if err != nil && len(chain) == 2 && !chain[1].IsCA && slices.Contains(kinds, wire.PrincipalNode) {
		return vouchedPrincipal(chain[0], chain[1], authority)
	}
	return h, err
}

// principalOf returns whom an authority has given a certificate. It refuses other kinds of holders.
func principalOf(c, authority *x509.Certificate, kinds ...wire.PrincipalKind) (wire.Principal, error) {
	if c.CheckSignatureFrom(authority) != nil {
		return wire.Principal{}, refused("the certificate was not issued by this cluster's certificate authority")
	}
	h, err := decodePrincipal(c, kinds...)
	h.Authority = authority.Raw
	return h, err
}

// decodePrincipal returns the holder that a certificate names. Its ID must be that of the public key, so that
// not even the CA's key can make a certificate pass for a recorded key.
func decodePrincipal(c *x509.Certificate, kinds ...wire.PrincipalKind) (h wire.Principal, err error) {
	if len(c.URIs) == 1 && c.URIs[0].Scheme == principalScheme {
		b, err := base64.RawURLEncoding.DecodeString(c.URIs[0].Opaque)
		d := wire.Decoder(b)
		if h.Fields(d); err == nil && d.Finish() == nil && slices.Contains(kinds, h.Kind) && h.ID == IDOf(c.RawSubjectPublicKeyInfo) {
			return h, nil
		}
	}
	return h, refused("the certificate does not identify the expected kind of node or client")
}
