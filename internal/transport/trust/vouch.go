package trust

import (
	"crypto/rand"
	"crypto/x509"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Only a leader can use the CA. Without a leader, a node admits another node by signing a provisional
// certificate with its own key. The new node acts under the voucher's key ID until a leader certifies it,
// so revoking the voucher revokes both. The leader certifies the same key, so revoking the new node also ends
// its provisional certificate.

// Vouch returns a provisional certificate for a node, and the voucher's own certificate. Both are DER.
func (c *Credential) Vouch(name string, publicKey []byte) (certificate, voucher []byte, err error) {
	invalid := func(err error) error { return ashlar.E("vouch for node", ashlar.Invalid, name, err) }
	if c.Principal.Kind != wire.PrincipalNode || c.Provisional() {
		return nil, nil, invalid(errors.New("only a node with a certificate from the CA can vouch"))
	}
	public, err := parsePublicKey(publicKey)
	if err != nil {
		return nil, nil, invalid(err)
	}
	template, err := templateFor(wire.Principal{Kind: wire.PrincipalNode, ID: IDOf(publicKey), Name: name})
	if err != nil {
		return nil, nil, invalid(err)
	}
	template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	certificate, err = x509.CreateCertificate(rand.Reader, template, c.certificate.Leaf, public, c.Key.private)
	return certificate, c.certificate.Leaf.Raw, err
}

// Provisional reports whether a node has signed the certificate, instead of the CA.
func (c *Credential) Provisional() bool { return len(c.certificate.Certificate) > 1 }

// vouchedPrincipal verifies a provisional certificate.
func vouchedPrincipal(leaf, voucher, authority *x509.Certificate) (wire.Principal, error) {
	by, err := principalOf(voucher, authority, wire.PrincipalNode)
	if err != nil {
		return wire.Principal{}, err
	}
	if voucher.CheckSignature(leaf.SignatureAlgorithm, leaf.RawTBSCertificate, leaf.Signature) != nil {
		return wire.Principal{}, refused("the provisional certificate was not signed by node %s", by.Name)
	}
	h, err := decodePrincipal(leaf, wire.PrincipalNode)
	by.Name, by.Provisional = h.Name, IDOf(leaf.RawSubjectPublicKeyInfo)
	return by, err
}
