package trust

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"math/big"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// SuccessorKey returns the text of the credential with which a restored cluster authenticates to the
// clients of this authority. The text is always the same. No server accepts it from a client.
func (a *Authority) SuccessorKey() ([]byte, error) {
	seed, err := a.key.private.Bytes()
	if err != nil {
		return nil, err
	}
	private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), derive(seed, "ashlar successor key 1"))
	if err != nil {
		return nil, err
	}
	key, err := keyPairOf(private)
	if err != nil {
		return nil, err
	}
	template, err := templateFor(wire.Principal{Kind: wire.PrincipalSuccessor, ID: IDOf(key.Public), Name: "successor"})
	if err != nil {
		return nil, err
	}
	template.SerialNumber, template.ExtKeyUsage = big.NewInt(1), []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	der, err := x509.CreateCertificate(nil, template, a.certificate, private.Public(), a.key.private) // nil selects RFC 6979
	if err != nil {
		return nil, err
	}
	c, err := newCredential(key, [][]byte{der}, a.Certificate(), wire.PrincipalSuccessor)
	if err != nil {
		return nil, err
	}
	return c.Text(nil)
}

// SameCluster reports whether two successor keys are from authorities of one cluster.
func SameCluster(a, b []byte) bool {
	first, errFirst := parseSuccessorKey(a)
	second, errSecond := parseSuccessorKey(b)
	return errFirst == nil && errSecond == nil && bytes.Equal(first.authority.RawSubject, second.authority.RawSubject)
}

func parseSuccessorKey(text []byte) (*Credential, error) {
	s, err := parse(text, wire.PrincipalSuccessor)
	if err != nil {
		return nil, err
	}
	return s.Credentials[0], nil
}

// CheckSuccessorKey validates a result of [Authority.SuccessorKey], and returns the ID of its authority.
func CheckSuccessorKey(text []byte) (wire.KeyID, error) {
	c, err := parseSuccessorKey(text)
	if err != nil {
		return 0, err
	}
	return c.authorityID(), nil
}

// AcceptPredecessors lets the client keys of predecessors connect, as [wire.PrincipalPredecessorKey]. find
// returns the successor key from an authority, or nil if the cluster has none. It runs during a handshake.
func (r *KeyRing) AcceptPredecessors(find func(authority wire.KeyID) ([]byte, error)) {
	r.findSuccessorKey.Store(&find)
}

// predecessor returns the realm of the predecessor that is offered first, or nil. It fails if it cannot tell yet.
func (r *KeyRing) predecessor(offered []string) (*realm, error) {
	find := r.findSuccessorKey.Load()
	if find == nil || len(offered) == 0 {
		return nil, nil
	}
	hex, ok := strings.CutPrefix(offered[0], protocolSuccessor)
	id, err := strconv.ParseUint(hex, 16, 64)
	if !ok || err != nil {
		return nil, nil
	}
	text, err := (*find)(wire.KeyID(id))
	if text == nil {
		return nil, err
	}
	c, err := parseSuccessorKey(text)
	if err != nil {
		return nil, err
	}
	return &realm{protocol: offered[0], certificate: c.certificate, principal: func(chain []*x509.Certificate) (wire.Principal, error) {
		leaf := chain[0]
		// The predecessor's authority decides neither the ID nor the rights.
		h, err := principalOf(leaf, c.authority, wire.PrincipalKey)
		return wire.Principal{Kind: wire.PrincipalPredecessorKey, ID: IDOf(leaf.RawSubjectPublicKeyInfo), Name: h.Name}, err
	}}, nil
}

// PredecessorKeyID returns the ID of a client key, if the authority of a successor key has signed its certificate.
func PredecessorKeyID(successorKey, certificate []byte) (wire.KeyID, error) {
	c, err := parseSuccessorKey(successorKey)
	if err != nil {
		return 0, err
	}
	leaf, _, err := parseChain([][]byte{certificate}, c.authority, wire.PrincipalKey)
	if err != nil {
		return 0, err
	}
	return IDOf(leaf.RawSubjectPublicKeyInfo), nil
}

// SuccessorKeyRing returns a key ring that presents the credential only to a successor of its cluster.
func (c *Credential) SuccessorKeyRing() *KeyRing {
	other := *c
	other.protocol = protocolSuccessor + c.authorityID().String()
	other.principal = func(chain []*x509.Certificate) (wire.Principal, error) {
		return principalOf(chain[0], c.authority, wire.PrincipalSuccessor)
	}
	return NewKeyRing(nil, &other)
}
