package state

import "github.com/ashlarfs/ashlar/internal/transport/vault"

// Vault encrypts the secrets in records, such as passwords.
type Vault = vault.Vault

// NewVault derives the key for a label from the cluster's secret.
func NewVault(secret []byte, label string) (Vault, error) { return vault.New(secret, label), nil }

// Seal encrypts one text with a new Vault.
func Seal(secret []byte, label, name string, text []byte) ([]byte, error) {
	return vault.New(secret, label).Seal(name, text), nil
}

// Unseal decrypts the result of Seal.
func Unseal(secret []byte, label, name string, sealed []byte) ([]byte, error) {
	return vault.New(secret, label).Open(name, sealed)
}
