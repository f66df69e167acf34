package krb5

import (
	"bytes"
	"crypto/aes"
	"crypto/hmac"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/crypto/common"
	"github.com/jcmturner/gokrb5/v8/crypto/etype"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/types"
)

// The header of a token (RFC 4121, 4.2.6):
//
//	MIC   | 04 04 | flags | ff | ff ff  | ff ff    | sequence |
//	Wrap  | 05 04 | flags | ff | filler | rotation | sequence |
//	                u8           u16      u16        u64
const (
	headerBytes       = 16
	kindMIC, kindWrap = 4, 5

	byAcceptor, sealed, acceptorSubkey = 1, 2, 4
)

var errDamaged = errors.New("the Kerberos token is corrupt or belongs to another security context")

// Context signs and encrypts for one client. It may be used by many at a time, and does not look at the order of
// tokens (RFC 2203, 5.2.2).
type Context struct {
	Principal
	// Ends is when its ticket is over.
	Ends time.Time

	etype   etype.EType
	flags   byte // that all tokens have
	in, out keys
	sent    atomic.Uint64
}

// keys are those of one direction. gokrb5's tokens derive them anew for each message.
type keys struct{ checksum, encryption, integrity []byte }

func (c *Context) derive(key types.EncryptionKey) (err error) {
	if c.etype, err = crypto.GetEtype(key.KeyType); err != nil {
		return err
	}
	one := func(usage []byte) []byte {
		k, failed := c.etype.DeriveKey(key.KeyValue, usage)
		err = errors.Join(err, failed)
		return k
	}
	all := func(sign, seal uint32) keys {
		return keys{one(common.GetUsageKc(sign)), one(common.GetUsageKe(seal)), one(common.GetUsageKi(seal))}
	}
	c.in = all(keyusage.GSSAPI_INITIATOR_SIGN, keyusage.GSSAPI_INITIATOR_SEAL)
	c.out = all(keyusage.GSSAPI_ACCEPTOR_SIGN, keyusage.GSSAPI_ACCEPTOR_SEAL)
	return err
}

func (c *Context) macBytes() int { return c.etype.GetHMACBitLength() / 8 }

func (c *Context) mac(key []byte, parts ...[]byte) []byte {
	m := hmac.New(c.etype.GetHashFunc(), key)
	for _, p := range parts {
		m.Write(p)
	}
	return m.Sum(nil)[:c.macBytes()]
}

// integrity returns the checksum that follows a ciphertext.
func (c *Context) integrity(k *keys, plain, cipher []byte) []byte {
	if encryptions[c.etype.GetETypeID()].macsCipher {
		return c.mac(k.integrity, make([]byte, aes.BlockSize), cipher)
	}
	return c.mac(k.integrity, plain)
}

func (c *Context) header(kind, flags, fill byte) []byte {
	return binary.BigEndian.AppendUint64([]byte{kind, 4, c.flags | byAcceptor | flags, 0xff, fill, fill, fill, fill}, c.sent.Add(1)-1)
}

// begins tells whether a token has the header of one of the client's. Flags that are not known mean nothing (4.2.2).
func (c *Context) begins(token []byte, kind, flags byte) bool {
	return len(token) >= headerBytes && token[0] == kind && token[1] == 4 && token[3] == 0xff &&
		token[2]&(byAcceptor|sealed|acceptorSubkey) == c.flags|flags
}

// MIC returns the token that signs a message.
func (c *Context) MIC(message []byte) []byte {
	h := c.header(kindMIC, 0, 0xff)
	return append(h, c.mac(c.out.checksum, message, h)...)
}

// VerifyMIC tells whether the client has signed a message with a token.
func (c *Context) VerifyMIC(message, token []byte) bool {
	return c.begins(token, kindMIC, 0) && hmac.Equal(token[headerBytes:], c.mac(c.in.checksum, message, token[:headerBytes]))
}

// Wrap returns the token that holds a message, encrypted (4.2.4).
func (c *Context) Wrap(message []byte) ([]byte, error) {
	var confounder [aes.BlockSize]byte
	rand.Read(confounder[:]) // never fails
	h := c.header(kindWrap, sealed, 0)
	plain := slices.Concat(confounder[:], message, h)
	_, cipher, err := c.etype.EncryptData(c.out.encryption, plain)
	return slices.Concat(h, cipher, c.integrity(&c.out, plain, cipher)), err
}

// Unwrap returns the message that the client has encrypted in a token.
func (c *Context) Unwrap(token []byte) ([]byte, error) {
	if !c.begins(token, kindWrap, sealed) {
		return nil, errDamaged
	}
	h, body := [headerBytes]byte(token), token[headerBytes:]
	filler, n := int(binary.BigEndian.Uint16(h[4:])), len(body)-c.macBytes()
	if n < aes.BlockSize+filler+headerBytes {
		return nil, errDamaged
	}
	if by := int(binary.BigEndian.Uint16(h[6:])) % len(body); by != 0 { // 4.2.5
		body = slices.Concat(body[by:], body[:by])
	}
	h[6], h[7] = 0, 0
	cipher := body[:n:n]
	plain, err := c.etype.DecryptData(c.in.encryption, cipher)
	if err != nil || !hmac.Equal(body[n:], c.integrity(&c.in, plain, cipher)) || !bytes.HasSuffix(plain, h[:]) {
		return nil, errDamaged
	}
	return plain[aes.BlockSize : n-headerBytes-filler], nil
}
