package admin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
)

const (
	// accountNameMax is the longest name of an account, in bytes.
	accountNameMax = 223
	// AccountSecretMax is the longest secret of an account, in bytes.
	AccountSecretMax = 255
	// AccountSecretGood is the recommended minimum length of a secret. A shorter secret can
	// be guessed from a captured login (RFC 7143 §9.2.1).
	AccountSecretGood = 12
)

// Account is a CHAP name and secret (RFC 7143 §12.1). [Targets.AddAccount] creates one.
type Account struct {
	// Name is the CHAP name.
	Name string `json:"name"`
	// Made is a sequence number that orders accounts by creation.
	Made uint64 `json:"made"`
	// Encrypted is a nonce of 12 bytes and the secret, encrypted with AES-256-GCM and bound to Name.
	// The key is derived from the cluster's secret by HKDF-SHA-256.
	Encrypted []byte `json:"sealed"`
}

// String returns only the name, so that logging an account does not reveal its encrypted secret.
func (a Account) String() string { return a.Name }

func checkAccountName(name string) error {
	if name == "" || len(name) > accountNameMax || strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }) >= 0 {
		return ashlar.E("account", ashlar.Invalid, strconv.Quote(name),
			fmt.Errorf("an account name must be 1 to %d ASCII characters without spaces or commas", accountNameMax))
	}
	return nil
}

// Account returns the account with the given name, or nil.
func (t *Targets) Account(name string) *Account {
	for _, a := range t.Accounts {
		if a.Name == name {
			return a
		}
	}
	return nil
}

// NeedAccount is like [Targets.Account], but fails with [ashlar.NotExist] if there is no such
// account.
func (t *Targets) NeedAccount(name string) (*Account, error) {
	if a := t.Account(name); a != nil {
		return a, nil
	}
	return nil, ashlar.E("account", ashlar.NotExist, name, nil)
}

// AddAccount adds an account. With replace, it changes the secret of an existing account.
func (t *Targets) AddAccount(name string, secret []byte, replace bool) error {
	if err := checkAccountName(name); err != nil {
		return err
	}
	if len(secret) == 0 || len(secret) > AccountSecretMax {
		return ashlar.E("account", ashlar.Invalid, name, fmt.Errorf("a CHAP secret must have 1 to %d bytes, but this one has %d", AccountSecretMax, len(secret)))
	}
	a := t.Account(name)
	switch {
	case a != nil && !replace:
		return ashlar.E("account", ashlar.Exist, name, nil)
	case a == nil && replace:
		return ashlar.E("account", ashlar.NotExist, name, nil)
	case a == nil:
		a = &Account{Name: name, Made: t.settings.Changes + 1}
		for _, o := range t.Accounts {
			a.Made = max(a.Made, o.Made+1)
		}
		t.Accounts = append(t.Accounts, a)
	}
	a.Encrypted = t.vault.Seal(name, secret)
	return nil
}

// Secret decrypts the secret of an account.
func (t *Targets) Secret(name string) ([]byte, error) {
	a, err := t.NeedAccount(name)
	if err != nil {
		return nil, err
	}
	secret, err := t.vault.Open(a.Name, a.Encrypted)
	if err != nil {
		return nil, ashlar.E("account", ashlar.Auth, a.Name,
			errors.New("the CHAP secret was encrypted with a different cluster secret; set it again with `ashlar target account set "+a.Name+"`"))
	}
	return secret, nil
}

// AccountUses lists the targets to which an account is bound, and Discovery if it is bound there.
func (t *Targets) AccountUses(name string) []string {
	var out []string
	for _, b := range t.bindings() {
		if b.has(name) {
			out = append(out, b.of)
		}
	}
	return out
}

// RemoveAccount deletes an account and all its bindings.
func (t *Targets) RemoveAccount(name string) error {
	if _, err := t.NeedAccount(name); err != nil {
		return err
	}
	for _, b := range t.bindings() {
		b.drop(name)
	}
	for i, a := range t.Accounts {
		if a.Name == name {
			t.Accounts = append(t.Accounts[:i:i], t.Accounts[i+1:]...)
			break
		}
	}
	return nil
}
