package client

// Seal encrypts text as Account.Sealed is, under the key that label derives from the cluster's
// secret, and binds it to name. It is for Ashlar's own programs.
func Seal(secret []byte, label, name string, text []byte) ([]byte, error) {
	v, err := newVault(secret, label)
	if err != nil {
		return nil, err
	}
	return v.seal(name, text), nil
}

// Unseal undoes Seal.
func Unseal(secret []byte, label, name string, sealed []byte) ([]byte, error) {
	v, err := newVault(secret, label)
	if err != nil {
		return nil, err
	}
	return v.aead.Open(nil, nil, sealed, []byte(name))
}
