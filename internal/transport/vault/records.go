package vault

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"slices"
)

// RecordKind is a kind of configuration record with an encrypted member "sealed".
type RecordKind struct {
	Prefix string // of the records' names
	label  Label
	// boundTo returns the name that the record's writer passes to Vault.Seal.
	boundTo func(record string, f *sealedFields) string
}

type sealedFields struct {
	Sealed    []byte `json:"sealed"`
	Name      string `json:"name"`
	Server    string `json:"server"`
	Endpoint  string `json:"endpoint"`
	AccessKey string `json:"access_key"`
	// FirstHash is the result of IdentityOf before the first rotation.
	FirstHash []byte `json:"first_hash"`
}

func byRecord(record string, _ *sealedFields) string { return record }
func byName(_ string, f *sealedFields) string        { return f.Name }

// RecordKinds lists all records with an encrypted secret, which a rotation encrypts again.
var RecordKinds = []RecordKind{
	{"account/", CHAPAccount, byName},
	{"alert/receiver/", AlertReceiver, func(_ string, f *sealedFields) string { return f.Server }},
	{"backup/", BackupStore, func(_ string, f *sealedFields) string { return f.Endpoint + " " + f.AccessKey }},
	{"export-keytab", Keytab, byRecord},
	{"image-target/", ImageTarget, byRecord},
	{"predecessor/", SuccessorKey, byRecord},
	{"s3key/", S3Key, byName},
	{"smb/user/", SMBUser, byName},
}

// IdentifiedByCiphertext reports whether the first ciphertext of a record is its identity. That is the case
// for published images.
func (k RecordKind) IdentifiedByCiphertext() bool { return k.label == ImageTarget }

// IdentityOf returns the identity that a ciphertext gives to its record.
func IdentityOf(sealed []byte) []byte {
	sum := sha256.Sum256(sealed)
	return sum[:16]
}

// Reseal returns the value of a record with its secret encrypted by the current cluster secret. All other
// bytes stay the same, but a record that its ciphertext identifies gains the member "first_hash".
// Reseal returns nil if the record needs no change, or if no secret can decrypt it.
func (k RecordKind) Reseal(secret []byte, record string, value []byte) []byte {
	var f sealedFields
	if json.Unmarshal(value, &f) != nil {
		return nil
	}
	v, name := New(secret, k.label), k.boundTo(record, &f)
	text, old, err := v.OpenWith(name, f.Sealed)
	if err != nil || bytes.Equal(old, v.secrets.Current) {
		return nil
	}
	encode := base64.StdEncoding.AppendEncode
	if k.IdentifiedByCiphertext() && len(f.FirstHash) == 0 {
		end := bytes.LastIndexByte(value, '}') // the record is an object, because it has a secret
		value = slices.Concat(value[:end], encode([]byte(`,"first_hash":"`), IdentityOf(f.Sealed)), []byte(`"`), value[end:])
	}
	return bytes.ReplaceAll(value, encode(nil, f.Sealed), encode(nil, v.Seal(name, text)))
}
