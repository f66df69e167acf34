package trust

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"hash/crc32"
	"os"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The text of a credential is three blocks of PEM: its certificate, the authority's, and its
// private key. A node's has a fourth: a wire.Trust and its CRC-32. docs/internals/format/trust.md.
const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
	blockTrust       = "ASHLAR TRUST 1"
)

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
	if t == nil {
		return text, nil
	}
	b, err := encodeSummed(t)
	return append(text, block(blockTrust, b)...), err
}

// Parse is the reverse of Credential.Text. It passes over indentation and whatever stands
// between blocks. Trust is the zero one if the text has none.
func Parse(text []byte) (*Credential, *wire.Trust, error) { return parse(text, members...) }

func parse(text []byte, kinds ...wire.HolderKind) (*Credential, *wire.Trust, error) {
	var rest []byte
	begun := bytes.Count(text, []byte("-----BEGIN "))
	for line := range bytes.Lines(bytes.TrimPrefix(text, []byte("\ufeff"))) {
		rest = append(append(rest, bytes.TrimSpace(line)...), '\n')
	}
	blocks := map[string][][]byte{}
	for b, rest := pem.Decode(rest); b != nil; b, rest = pem.Decode(rest) {
		blocks[b.Type] = append(blocks[b.Type], b.Bytes)
		begun-- // pem passes over a block that is damaged
	}
	certificates := blocks[blockCertificate]
	if begun != 0 || len(certificates) != 2 || len(blocks[blockKey]) != 1 {
		return nil, nil, errors.New("the key is incomplete: it must contain two certificates and one private key")
	}
	key, err := parseKeyPair(blocks[blockKey][0])
	if err != nil {
		return nil, nil, err
	}
	c, err := newCredential(key, certificates[0], certificates[1], kinds...)
	if err != nil {
		return nil, nil, err
	}
	t := new(wire.Trust)
	for _, b := range blocks[blockTrust] {
		if !decodeSummed(b, t) {
			return nil, nil, errors.New("the list of revoked keys is damaged")
		}
	}
	return c, t, nil
}

// encodeSummed returns a message followed by its CRC-32.
func encodeSummed(m wire.Message) ([]byte, error) {
	b, err := wire.Encode(nil, m)
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b)), err
}

// decodeSummed is the reverse of encodeSummed, and tells whether it went well.
func decodeSummed(b []byte, m wire.Message) bool {
	n := len(b) - crc32.Size
	return n >= 0 && crc32.ChecksumIEEE(b[:n]) == binary.LittleEndian.Uint32(b[n:]) && wire.Decode(b[:n], m) == nil
}

// OpenRing returns the ring of a client, which has any of the secret, the text of a key, and the
// file of a node on its machine. That is read for each connection, and passed over while it
// cannot be: a node gets it some time after its start.
func OpenRing(secret, key []byte, nodeFile string) (*Ring, error) {
	r := NewRing(secret, nil)
	if len(key) > 0 {
		c, t, err := Parse(key)
		if err != nil {
			return nil, ashlar.E("read key", ashlar.Invalid, "", err)
		}
		r.SetCredential(c)
		r.SetTrust(t)
	} else if nodeFile != "" {
		r.find = func() {
			text, _ := os.ReadFile(nodeFile)
			if c, t, err := Parse(text); err == nil {
				r.credential.Store(c)
				r.trust.Store(t)
			}
		}
	}
	return r, nil
}
