package state

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
)

// Vault encrypts the secrets in records, such as passwords.
//
// The cipher is AES-256-GCM with a random nonce of 12 bytes in front of the ciphertext. The key is
// derived from the cluster's secret and a label by HKDF-SHA-256. The name of the record is the
// additional data, so a ciphertext cannot be moved to another record.
type Vault struct{ aead cipher.AEAD }

// NewVault derives the key for a label from the cluster's secret.
func NewVault(secret []byte, label string) (Vault, error) {
	key, err := hkdf.Key(sha256.New, secret, nil, label, 32)
	if err != nil {
		return Vault{}, err
	}
	b, err := aes.NewCipher(key)
	if err != nil {
		return Vault{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(b)
	return Vault{aead}, err
}

// Seal encrypts text for the record with the given name.
func (v Vault) Seal(name string, text []byte) []byte {
	return v.aead.Seal(nil, nil, text, []byte(name))
}

// Open decrypts the result of Seal.
func (v Vault) Open(name string, sealed []byte) ([]byte, error) {
	return v.aead.Open(nil, nil, sealed, []byte(name))
}

// Seal encrypts one text with a new Vault.
func Seal(secret []byte, label, name string, text []byte) ([]byte, error) {
	v, err := NewVault(secret, label)
	if err != nil {
		return nil, err
	}
	return v.Seal(name, text), nil
}

// Unseal decrypts the result of Seal.
func Unseal(secret []byte, label, name string, sealed []byte) ([]byte, error) {
	v, err := NewVault(secret, label)
	if err != nil {
		return nil, err
	}
	return v.Open(name, sealed)
}
