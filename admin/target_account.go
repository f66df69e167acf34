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
	// AccountSecretGood is what a secret should have at least: a shorter one can
	// be guessed from a login that was overheard (RFC 7143 §9.2.1).
	AccountSecretGood = 12
	// vaultLabel tells the key of accounts from others that are derived from the
	// cluster's secret. It is part of the format.
	vaultLabel = "ashlar iscsi account 1"
)

// Account is a CHAP name and its secret (RFC 7143 §12.1), which is kept
// encrypted: nothing shows it again.
type Account struct {
	Name string `json:"name"`
	// Made orders accounts by age.
	Made uint64 `json:"made"`
	// Sealed is the secret under AES-256-GCM, after its nonce of 12 bytes, bound
	// to the account's name; the key is HKDF-SHA-256 of the cluster's secret.
	Sealed []byte `json:"sealed"`
}

// String leaves the secret out, encrypted as it is.
func (a Account) String() string { return a.Name }

func checkAccountName(name string) error {
	if name == "" || len(name) > accountNameMax || strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }) >= 0 {
		return ashlar.E("account", ashlar.Invalid, strconv.Quote(name),
			fmt.Errorf("a name is 1 to %d ASCII characters without spaces and commas", accountNameMax))
	}
	return nil
}

// Account returns an account by name, nil if there is none.
func (t *Targets) Account(name string) *Account {
	for _, a := range t.Accounts {
		if a.Name == name {
			return a
		}
	}
	return nil
}

// NeedAccount is Account that fails with ashlar.NotExist.
func (t *Targets) NeedAccount(name string) (*Account, error) {
	if a := t.Account(name); a != nil {
		return a, nil
	}
	return nil, ashlar.E("account", ashlar.NotExist, name, nil)
}

// AddAccount adds an account, or with replace sets the secret of one.
func (t *Targets) AddAccount(name string, secret []byte, replace bool) error {
	if err := checkAccountName(name); err != nil {
		return err
	}
	if len(secret) == 0 || len(secret) > AccountSecretMax {
		return ashlar.E("account", ashlar.Invalid, name, fmt.Errorf("a secret has 1 to %d bytes, this one %d", AccountSecretMax, len(secret)))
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
	a.Sealed = t.vault.Seal(name, secret)
	return nil
}

// Secret returns the secret of an account, for whoever checks or gives the
// proof of it.
func (t *Targets) Secret(name string) ([]byte, error) {
	a, err := t.NeedAccount(name)
	if err != nil {
		return nil, err
	}
	secret, err := t.vault.Open(a.Name, a.Sealed)
	if err != nil {
		return nil, ashlar.E("account", ashlar.Auth, a.Name,
			errors.New("its secret was encrypted under another secret of the cluster; set it anew with `ashlar target account set "+a.Name+"`"))
	}
	return secret, nil
}

// AccountUses lists what an account is bound to: names of targets, Discovery.
func (t *Targets) AccountUses(name string) []string {
	var out []string
	for _, b := range t.bindings() {
		if b.has(name) {
			out = append(out, b.of)
		}
	}
	return out
}

// RemoveAccount deletes an account and what binds it anywhere.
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
