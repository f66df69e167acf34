package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"slices"
)

// Label separates the keys for different kinds of records. The values are part of the stored format.
type Label = string

// The labels.
const (
	Authority     Label = "ashlar authority seal 1"
	SuccessorKey  Label = "ashlar successor key seal 1"
	Keytab        Label = "ashlar nfs keytab 1"
	S3Key         Label = "ashlar s3 key 1"
	SMBUser       Label = "ashlar smb user 1"
	CHAPAccount   Label = "ashlar iscsi account 1"
	ImageTarget   Label = "ashlar image target 1"
	BackupStore   Label = "ashlar backup store"
	AlertReceiver Label = "ashlar alert receiver 1"
)

// Vault encrypts the secrets in one kind of record.
//
// The cipher is AES-256-GCM with a random nonce of 12 bytes in front of the ciphertext. The key is
// derived from a cluster secret and a label by HKDF-SHA-256. The name of the record is the
// additional data, so a ciphertext cannot be moved to another record.
type Vault struct {
	secrets Secrets
	label   Label
}

// New returns the vault of a label. secret is in the form of [Secrets.Text].
func New(secret []byte, label Label) Vault { return Vault{Parse(secret), label} }

func (v Vault) cipher(secret []byte) cipher.AEAD {
	key := must(hkdf.Key(sha256.New, secret, nil, v.label, 32))
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))
}

// must is for calls that fail only for invalid key sizes.
func must[T any](value T, err error) T {
	if err != nil {
		panic("vault: " + err.Error())
	}
	return value
}

// Seal encrypts text for the record with the given name, with the current secret.
func (v Vault) Seal(name string, text []byte) []byte {
	return v.cipher(v.secrets.Current).Seal(nil, nil, text, []byte(name))
}

// Open decrypts the result of Seal, with any of the secrets.
func (v Vault) Open(name string, sealed []byte) ([]byte, error) {
	text, _, err := v.OpenWith(name, sealed)
	return text, err
}

// OpenWith is Open, and also returns the secret that has encrypted the text.
func (v Vault) OpenWith(name string, sealed []byte) (text, secret []byte, err error) {
	for _, secret = range slices.Backward(v.secrets.All) {
		if text, err = v.cipher(secret).Open(nil, nil, sealed, []byte(name)); err == nil {
			return text, secret, nil
		}
	}
	return nil, nil, err
}
