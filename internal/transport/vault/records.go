package vault

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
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
}

func byRecord(record string, _ *sealedFields) string { return record }
func byName(_ string, f *sealedFields) string        { return f.Name }

// RecordKinds lists the records that a rotation encrypts again. It omits the CHAP secrets of published
// images, because their ciphertext identifies the publication. Those last until the image is unpublished.
var RecordKinds = []RecordKind{
	{"account/", CHAPAccount, byName},
	{"alert/receiver/", AlertReceiver, func(_ string, f *sealedFields) string { return f.Server }},
	{"backup/", BackupStore, func(_ string, f *sealedFields) string { return f.Endpoint + " " + f.AccessKey }},
	{"export-keytab", Keytab, byRecord},
	{"predecessor/", SuccessorKey, byRecord},
	{"s3key/", S3Key, byName},
	{"smb/user/", SMBUser, byName},
}

// Reseal returns the value of a record with its secret encrypted by the current cluster secret. All other
// bytes stay the same. It returns nil if the record needs no change, or if no secret can decrypt it.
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
	return bytes.ReplaceAll(value, encode(nil, f.Sealed), encode(nil, v.Seal(name, text)))
}
