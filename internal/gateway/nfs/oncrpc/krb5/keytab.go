// Package krb5 is the accepting side of Kerberos 5 as a mechanism of GSS-API (RFC 4121), with the encryption
// types of AES (RFC 3962, 8009). It never speaks to a KDC. Tickets, keytabs and the derivation of keys are gokrb5's.
package krb5

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"
)

// KeytabMax is the longest keytab that is read, in bytes.
const KeytabMax = 1 << 20

// keytabMagic begins files of the format that every KDC writes.
const keytabMagic = "\x05\x02"

// encryptions are the types that are taken. Those before them are broken (RFC 6649, 8429).
var encryptions = map[int32]struct {
	name     string
	keyBytes int
	// macsCipher says that the checksum is of the ciphertext (RFC 8009, 5), not of the plaintext (RFC 3961, 5.3).
	macsCipher bool
}{
	etypeID.AES128_CTS_HMAC_SHA1_96:    {"aes128-cts-hmac-sha1-96", 16, false},
	etypeID.AES256_CTS_HMAC_SHA1_96:    {"aes256-cts-hmac-sha1-96", 32, false},
	etypeID.AES128_CTS_HMAC_SHA256_128: {"aes128-cts-hmac-sha256-128", 16, true},
	etypeID.AES256_CTS_HMAC_SHA384_192: {"aes256-cts-hmac-sha384-192", 32, true},
}

func usable(key types.EncryptionKey) bool {
	e, known := encryptions[key.KeyType]
	return known && len(key.KeyValue) == e.keyBytes
}

// Keytab is the keys of a service. It never changes.
type Keytab struct{ table *keytab.Keytab }

// NFSService is the service name in the principals of NFS servers (RFC 8881, 2.2.1.1.1.3).
const NFSService = "nfs"

// ParseKeytab returns the keys of AES that a file has for a service, such as "nfs", of any host.
func ParseKeytab(file []byte, service string) (*Keytab, error) {
	all, own := keytab.New(), keytab.New()
	if len(file) > KeytabMax || !bytes.HasPrefix(file, []byte(keytabMagic)) || all.Unmarshal(file) != nil { // its errors quote the keys
		return nil, errors.New("the file is not a keytab, or is corrupt")
	}
	for _, e := range all.Entries {
		if p := e.Principal; p.NumComponents == 2 && len(p.Components) == 2 && p.Components[0] == service && usable(e.Key) {
			own.Entries = append(own.Entries, e)
		}
	}
	if len(own.Entries) == 0 {
		return nil, fmt.Errorf("none of the keytab's %d keys is an AES key for a principal %s/HOST", len(all.Entries), service)
	}
	return &Keytab{own}, nil
}

// Bytes returns a file of these keys alone.
func (k *Keytab) Bytes() ([]byte, error) { return k.table.Marshal() }

// Key is what may be shown of a key.
type Key struct {
	Principal  string `json:"principal"`
	Version    uint32 `json:"version"`
	Encryption string `json:"encryption"`
}

// Keys lists the keys.
func (k *Keytab) Keys() (list []Key) {
	for _, e := range k.table.Entries {
		list = append(list, Key{e.Principal.String(), e.KVNO, encryptions[e.Key.KeyType].name})
	}
	return list
}
