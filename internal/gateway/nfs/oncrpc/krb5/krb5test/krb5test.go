// Package krb5test gives tests tickets without a KDC, and the client's side of a context. It signs and encrypts by
// gokrb5's own functions, and shares no code with package krb5.
package krb5test

import (
	"bytes"
	"cmp"
	"encoding/asn1"
	"slices"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const (
	realm = "EXAMPLE.TEST"
	aes   = etypeID.AES256_CTS_HMAC_SHA1_96
	oid   = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Keytab returns the file with the keys that a password gives nfs/nas and host/nas of EXAMPLE.TEST, of AES and of RC4.
func Keytab(t testing.TB, password string) []byte {
	k := keytab.New()
	for _, service := range []string{"nfs/nas", "host/nas"} {
		for _, encryption := range []int32{aes, etypeID.RC4_HMAC} {
			check(t, k.AddEntry(service, realm, password, time.Unix(1, 0), 1, encryption))
		}
	}
	b, err := k.Marshal()
	check(t, err)
	return b
}

// Ticket is how a client begins. The zero one is a good one of alice@EXAMPLE.TEST.
type Ticket struct {
	Name           []string
	Realm, Service string
	Age, Skew      time.Duration // of a ticket for an hour, and of the client's clock
	Encryption     int32         // of the client's subkey
	KeyBytes       int
	OneWay         bool // no answer is asked for
}

// Client is a client's side of a context.
type Client struct {
	// Token is its first.
	Token []byte

	t            testing.TB
	session, key types.EncryptionKey
	flags        byte
}

// Begin returns a client of the service that has a keytab.
func Begin(t testing.TB, file []byte, o Ticket) *Client {
	k := keytab.New()
	check(t, k.Unmarshal(file))
	if o.Name == nil {
		o.Name = []string{"alice"}
	}
	name, at := types.PrincipalName{NameType: 1, NameString: o.Name}, time.Now().UTC().Add(-o.Age)
	ticket, session, err := messages.NewTicket(name, cmp.Or(o.Realm, realm), types.NewPrincipalName(3, cmp.Or(o.Service, "nfs/nas")), realm,
		types.NewKrbFlags(), k, aes, 1, at, at, at.Add(time.Hour), at.Add(time.Hour))
	check(t, err)
	a, err := types.NewAuthenticator(cmp.Or(o.Realm, realm), name)
	check(t, err)
	check(t, a.GenerateSeqNumberAndSubKey(cmp.Or(o.Encryption, aes), cmp.Or(o.KeyBytes, 32)))
	a.CTime, a.Cksum = a.CTime.Add(o.Skew), types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: []byte{0: 16, 23: 0}}
	if !o.OneWay {
		a.Cksum.Checksum[20] = gssapi.ContextFlagMutual
	}
	m, err := messages.NewAPReq(ticket, session, a)
	check(t, err)
	b, err := m.Marshal()
	check(t, err)
	b, err = asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(oid+"\x01\x00"), b...)})
	check(t, err)
	return &Client{Token: b, t: t, session: session, key: a.SubKey}
}

// Finish takes in the server's token.
func (c *Client) Finish(token []byte) {
	_, b, _ := bytes.Cut(token, []byte(oid+"\x02\x00"))
	var m messages.APRep
	check(c.t, m.Unmarshal(b))
	b, err := crypto.DecryptEncPart(m.EncPart, c.session, keyusage.AP_REP_ENCPART)
	check(c.t, err)
	var part messages.EncAPRepPart
	check(c.t, part.Unmarshal(b))
	c.key, c.flags = part.Subkey, gssapi.MICTokenFlagAcceptorSubkey
}

// MIC signs a message.
func (c *Client) MIC(message []byte) []byte {
	m := gssapi.MICToken{Flags: c.flags, Payload: message}
	check(c.t, m.SetChecksum(c.key, keyusage.GSSAPI_INITIATOR_SIGN))
	b, err := m.Marshal()
	check(c.t, err)
	return b
}

// Verify ends the test unless the server has signed a message.
func (c *Client) Verify(message, token []byte) {
	c.t.Helper()
	m := gssapi.MICToken{Payload: message}
	check(c.t, m.Unmarshal(token, true))
	_, err := m.Verify(c.key, keyusage.GSSAPI_ACCEPTOR_SIGN)
	check(c.t, err)
}

// Wrap encrypts a message with so much filler, and rotates it.
func (c *Client) Wrap(message []byte, filler, rotation byte) []byte {
	header := []byte{5, 4, c.flags | gssapi.MICTokenFlagSealed, 0xff, 0, filler, 15: 0}
	d, err := crypto.GetEncryptedData(slices.Concat(message, make([]byte, filler), header), c.key, keyusage.GSSAPI_INITIATOR_SEAL, 0)
	check(c.t, err)
	header[7] = rotation
	at := len(d.Cipher) - int(rotation)%len(d.Cipher)
	return slices.Concat(header, d.Cipher[at:], d.Cipher[:at])
}

// Unwrap decrypts a token of the server.
func (c *Client) Unwrap(token []byte) []byte {
	c.t.Helper()
	b, err := crypto.DecryptMessage(token[16:], c.key, keyusage.GSSAPI_ACCEPTOR_SEAL)
	check(c.t, err)
	return bytes.TrimSuffix(b, token[:16])
}
