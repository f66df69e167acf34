package krb5

import (
	"bytes"
	"crypto/rand"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// OID names the mechanism: 1.2.840.113554.1.2.2, without its tag and length.
const OID = "\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"

const (
	// What the tokens begin with that make a context (RFC 4121, 4.1).
	requestPrefix = "\x06\x09" + OID + "\x01\x00"
	replyPrefix   = "\x06\x09" + OID + "\x02\x00"
	// Where the authenticator's checksum has its flags, and one of them (4.1.1).
	flagsAt, flagMutual = 20, 2

	// skewMax is how far clocks may be apart (RFC 4120, 8.2).
	skewMax = 5 * time.Minute
	// cipherMin is a confounder and the longest checksum. gokrb5 does not look whether there is as much.
	cipherMin = 16 + 24
	// nameMax is the longest name of a principal, in bytes.
	nameMax = 1024
)

var errToken = errors.New("the GSS token is not a valid Kerberos 5 token")

// Principal is who a KDC says that a client is.
type Principal struct {
	// Name is as kinit takes it: alice@EXAMPLE.COM, host/a.example.com@EXAMPLE.COM.
	Name string
	// Local says that it is of the service's realm.
	Local bool
}

// Accept makes a context of a client's first token, and returns the answer, which is the last.
//
// It keeps no cache of authenticators. Who sends one again gets a context whose key he does not have, so its user must see to
// it that what was signed for one context means nothing in another.
func (k *Keytab) Accept(token []byte, from netip.Addr) (c *Context, reply []byte, err error) {
	defer func() {
		if p := recover(); p != nil { // gokrb5 indexes what it has decoded, and anybody may send that
			c, reply, err = nil, nil, fmt.Errorf("%w: %v", errToken, p)
		}
	}()
	return k.accept(token, from)
}

func (k *Keytab) accept(token []byte, from netip.Addr) (c *Context, reply []byte, err error) {
	m, err := k.verify(token, from)
	if err != nil {
		return nil, nil, err
	}
	ticket, a := &m.Ticket.DecryptedEncPart, &m.Authenticator
	key := ticket.Key
	if a.SubKey.KeyType != 0 {
		key = a.SubKey
	}
	c = &Context{Principal: Principal{unparse(ticket.CName, ticket.CRealm), ticket.CRealm == m.Ticket.Realm}, Ends: ticket.EndTime.Add(skewMax)}
	switch {
	case !usable(ticket.Key) || !usable(key):
		return nil, nil, fmt.Errorf("the session keys have encryption types %d and %d, but only AES is supported", ticket.Key.KeyType, key.KeyType)
	case len(c.Name) > nameMax:
		return nil, nil, fmt.Errorf("the principal name is longer than %d bytes", nameMax)
	}
	c.sent.Store(uint64(uint32(a.SeqNumber)))
	if m.APOptions.At(flags.APOptionMutualRequired) != 0 || binary.LittleEndian.Uint32(a.Cksum.Checksum[flagsAt:])&flagMutual != 0 {
		key.KeyValue, c.flags = make([]byte, len(key.KeyValue)), acceptorSubkey
		rand.Read(key.KeyValue) // never fails
		c.sent.Store(firstSequence)
		if reply, err = answer(m, key); err != nil {
			return nil, nil, err
		}
	}
	return c, reply, c.derive(key)
}

// verify decrypts and checks the KRB_AP_REQ in a token (RFC 4120, 3.2.3).
func (k *Keytab) verify(token []byte, from netip.Addr) (*messages.APReq, error) {
	var frame asn1.RawValue // RFC 2743, 3.1
	if _, err := asn1.Unmarshal(token, &frame); err != nil || frame.Class != asn1.ClassApplication || frame.Tag != 0 {
		return nil, errToken
	}
	m := new(messages.APReq)
	b, found := bytes.CutPrefix(frame.Bytes, []byte(requestPrefix))
	if !found || m.Unmarshal(b) != nil || min(len(m.Ticket.EncPart.Cipher), len(m.EncryptedAuthenticator.Cipher)) < cipherMin {
		return nil, errToken
	}
	if valid, err := m.Verify(k.table, skewMax, types.HostAddressFromNetIP(from.AsSlice()), nil); !valid {
		return nil, fmt.Errorf("cannot verify the Kerberos ticket: %.500s", fmt.Sprint(err))
	}
	switch ticket, a := &m.Ticket.DecryptedEncPart, &m.Authenticator; {
	case a.CRealm != ticket.CRealm || a.Cksum.CksumType != chksumtype.GSSAPI || len(a.Cksum.Checksum) < flagsAt+4:
		return nil, errToken
	case len(ticket.Transited.Contents) > 0 && ticket.Flags.At(flags.TransitedPolicyChecked) == 0: // RFC 4120, 2.7
		return nil, errors.New("the cross-realm ticket passed through realms that the KDC did not check")
	}
	return m, nil
}

// firstSequence is the number of the first token after an answer. Its key is new, so any would do but 0, which is not encoded.
const firstSequence = 1

// answer returns the token with the KRB_AP_REP that tells a client the key of its context.
func answer(m *messages.APReq, key types.EncryptionKey) ([]byte, error) {
	part := messages.EncAPRepPart{CTime: m.Authenticator.CTime, Cusec: m.Authenticator.Cusec, Subkey: key, SequenceNumber: firstSequence}
	b, err := asn1.MarshalWithParams(part, "application,explicit,tag:27")
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(b, m.Ticket.DecryptedEncPart.Key, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	b, err = asn1.MarshalWithParams(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed}, "application,explicit,tag:15")
	if err != nil {
		return nil, err
	}
	return asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(replyPrefix), b...)})
}

var quoter = strings.NewReplacer(`\`, `\\`, "/", `\/`, "@", `\@`)

// unparse writes a principal so that no two are the same (RFC 1964, 2.1.1).
func unparse(name types.PrincipalName, realm string) string {
	parts := slices.Clone(name.NameString)
	for i := range parts {
		parts[i] = quoter.Replace(parts[i])
	}
	return strings.Join(parts, "/") + "@" + quoter.Replace(realm)
}
