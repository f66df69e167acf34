package trust

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The text of a credential is three blocks of PEM: its certificate, the authority's, and its
// private key. The other blocks are optional. See docs/internals/format/trust.md.
const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
	blockVoucher     = "ASHLAR VOUCHER 1"
	blockTrust       = "ASHLAR TRUST 1"
	blockRotation    = "ASHLAR ROTATION 1"
)

// Stored is the contents of a node's trust file, or of a client's key.
type Stored struct {
	Credentials []*Credential // one, or two in a node's file during a rotation
	Trust       *wire.Trust   // the zero value if the text has none
	Secret      []byte        // nil unless the cluster has had several secrets
}

// rotationBlock is what a rotation adds to a node's file.
type rotationBlock struct {
	rotation *wire.Rotation
	secret   []byte
	second   []byte // the text of the second credential
}

// Fields codes the block.
func (b *rotationBlock) Fields(c *wire.Codec) {
	b.rotation.Fields(c)
	wire.Blob(c, &b.secret, wire.KeyBytesMax)
	wire.Blob(c, &b.second, 4*wire.CertificateMax)
}

// revocations returns the trust record of a client's key, which has only the revoked nodes.
func revocations(revoked []wire.KeyID) *wire.Trust {
	if len(revoked) == 0 {
		return nil
	}
	return &wire.Trust{Version: 1, Revoked: revoked}
}

func block(kind string, b []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}) }

// CertificateText returns a certificate that is DER as PEM.
func CertificateText(der []byte) []byte { return block(blockCertificate, der) }

// Text returns the text of a credential, and of t unless that is nil.
func (c *Credential) Text(t *wire.Trust) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(c.Key.private)
	if err != nil {
		return nil, err
	}
	text := slices.Concat(CertificateText(c.certificate.Leaf.Raw), CertificateText(c.authority.Raw), block(blockKey, key))
	if c.Provisional() {
		text = append(text, block(blockVoucher, c.certificate.Certificate[1])...)
	}
	if t == nil {
		return text, nil
	}
	b, err := encodeSummed(t)
	return append(text, block(blockTrust, b)...), err
}

// Text returns the text of a node's file.
func (s *Stored) Text() ([]byte, error) {
	text, err := s.Credentials[0].Text(s.Trust)
	if err != nil || len(vault.Parse(s.Secret).All) == 1 && s.Trust.Phase == wire.RotationNone && len(s.Trust.Bridges) == 0 {
		return text, err
	}
	r := &rotationBlock{rotation: &s.Trust.Rotation, secret: s.Secret}
	if len(s.Credentials) > 1 {
		if r.second, err = s.Credentials[1].Text(nil); err != nil {
			return nil, err
		}
	}
	b, err := encodeSummed(r)
	return append(text, block(blockRotation, b)...), err
}

// ParseStored is the reverse of Stored.Text. It skips indentation and any text between blocks.
func ParseStored(text []byte) (*Stored, error) { return parse(text, members...) }

// Parse is the reverse of Credential.Text.
func Parse(text []byte) (*Credential, *wire.Trust, error) {
	s, err := ParseStored(text)
	if err != nil {
		return nil, nil, err
	}
	return s.Credentials[0], s.Trust, nil
}

func parse(text []byte, kinds ...wire.PrincipalKind) (*Stored, error) {
	var rest []byte
	begun := bytes.Count(text, []byte("-----BEGIN "))
	for line := range bytes.Lines(textenc.Decode(text)) {
		rest = append(append(rest, bytes.TrimSpace(line)...), '\n')
	}
	blocks := map[string][][]byte{}
	for b, rest := pem.Decode(rest); b != nil; b, rest = pem.Decode(rest) {
		blocks[b.Type] = append(blocks[b.Type], b.Bytes)
		begun-- // pem passes over a block that is damaged
	}
	certificates := blocks[blockCertificate]
	if begun != 0 || len(certificates) != 2 || len(blocks[blockKey]) != 1 {
		return nil, errors.New("the key is incomplete: it must contain two certificates and one private key")
	}
	key, err := parseKeyPair(blocks[blockKey][0])
	if err != nil {
		return nil, err
	}
	c, err := newCredential(key, slices.Concat(certificates[:1], blocks[blockVoucher]), certificates[1], kinds...)
	if err != nil {
		return nil, err
	}
	s := &Stored{Credentials: []*Credential{c}, Trust: new(wire.Trust)}
	for _, b := range blocks[blockTrust] {
		if !decodeSummed(b, s.Trust) {
			return nil, errors.New("the list of revoked keys is damaged")
		}
	}
	for _, b := range blocks[blockRotation] {
		if err := s.decodeRotation(b); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Stored) decodeRotation(b []byte) error {
	r := &rotationBlock{rotation: &s.Trust.Rotation}
	if !decodeSummed(b, r) {
		return errors.New("the record of the last rotation is damaged")
	}
	if s.Secret = r.secret; len(r.second) == 0 {
		return nil
	}
	second, _, err := Parse(r.second)
	s.Credentials = append(s.Credentials, second)
	return err
}

type record interface{ Fields(*wire.Codec) }

// encodeSummed returns a record followed by its CRC-32.
func encodeSummed(r record) ([]byte, error) {
	c := wire.Encoder(nil)
	r.Fields(c)
	return binary.LittleEndian.AppendUint32(c.Bytes(), crc32.ChecksumIEEE(c.Bytes())), c.Err()
}

// decodeSummed is the reverse of encodeSummed, and tells whether it went well.
func decodeSummed(b []byte, r record) bool {
	n := len(b) - crc32.Size
	if n < 0 || crc32.ChecksumIEEE(b[:n]) != binary.LittleEndian.Uint32(b[n:]) {
		return false
	}
	c := wire.Decoder(b[:n])
	r.Fields(c)
	return c.Finish() == nil
}
