package admin

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/crypto/md4" //nolint:staticcheck,gosec // NTLM is defined by it

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// SMBUsersMax limits the local SMB users. Domain users do not count.
const SMBUsersMax = 1024

var smbUserName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_.-]{0,31}$`)

// SMBUser gives an SMB password to a Unix account on the gateways' machines.
type SMBUser struct {
	Name      string `json:"name"`   // name of the account
	Encrypted []byte `json:"sealed"` // hash of the password, encrypted like Account.Encrypted
	// CreateAccount makes the gateways provide the Unix account, with the IDs [SMBAccountUID] and
	// [SMBAccountGID].
	CreateAccount bool `json:"create_account,omitempty"`
}

// SMBAccountGID is the primary group of all accounts that the gateways provide. It and their user IDs are
// above the default ranges of useradd, SSSD and systemd's containers.
const SMBAccountGID = 2_001_000_000

// SMBAccountUID returns the ID of an account that the gateways provide. It depends only on the name, so a
// user who is added again owns the same files. The calculation is part of the stored format.
func SMBAccountUID(name string) uint32 {
	sum := sha256.Sum256([]byte(strings.ToLower(name)))
	return SMBAccountGID + 1 + binary.BigEndian.Uint32(sum[:])%providedIDs
}

// providedIDs is the number of IDs after SMBAccountGID that are reserved for accounts and teams.
const providedIDs = 1 << 27

// Hash decrypts the NTOWFv1 hash of the password ([MS-NLMP] 3.3.1) with the secret from
// [Conn.Secret].
func (u *SMBUser) Hash(secret []byte) ([]byte, error) {
	v := vault.New(secret, vault.SMBUser)
	hash, err := v.Open(u.Name, u.Encrypted)
	if err != nil {
		return nil, ashlar.E("user", ashlar.Auth, u.Name, errors.New("the password was encrypted with a different cluster secret; set it again with `ashlar smb user set`"))
	}
	return hash, nil
}

// PutSMBUser adds a user or changes its password. The hash is stored encrypted with the secret from
// [Conn.Secret].
func PutSMBUser(ctx context.Context, docs ashlar.DocumentStore, secret []byte, name, password string) error {
	hash, err := HashSMBPassword(name, password)
	if err != nil {
		return err
	}
	return PutSMBUserHash(ctx, docs, secret, name, hash)
}

// HashSMBPassword validates the password of a user, and returns the value of [SMBUser.Hash] for it.
func HashSMBPassword(name, password string) ([]byte, error) {
	if password == "" || len(password) > AccountSecretMax || !utf8.ValidString(password) {
		return nil, ashlar.E("user", ashlar.Invalid, name, fmt.Errorf("a password must be 1 to %d bytes of UTF-8", AccountSecretMax))
	}
	hash := md4.New()
	err := binary.Write(hash, binary.LittleEndian, utf16.Encode([]rune(password)))
	return hash.Sum(nil), err
}

// PutSMBUserHash is [PutSMBUser] with the hash of the password.
func PutSMBUserHash(ctx context.Context, docs ashlar.DocumentStore, secret []byte, name string, hash []byte) error {
	return putSMBUser(ctx, docs, secret, name, hash, nil)
}

// PutSMBUserAccount is [PutSMBUserHash], and also sets [SMBUser.CreateAccount].
func PutSMBUserAccount(ctx context.Context, docs ashlar.DocumentStore, secret []byte, name string, hash []byte, create bool) error {
	return putSMBUser(ctx, docs, secret, name, hash, &create)
}

func putSMBUser(ctx context.Context, docs ashlar.DocumentStore, secret []byte, name string, hash []byte, create *bool) error {
	if !smbUserName.MatchString(name) {
		return ashlar.E("user", ashlar.Invalid, name, errors.New("a user name must start with a letter, followed by up to 31 letters, digits, dots, hyphens and underscores"))
	}
	if len(hash) != md4.Size {
		return ashlar.E("user", ashlar.Invalid, name, fmt.Errorf("the hash of a password must have %d bytes", md4.Size))
	}
	all, err := state.ReadAll[SMBUser](ctx, docs, smbUserPrefix)
	if err != nil {
		return err
	}
	if len(all) >= SMBUsersMax && !slices.ContainsFunc(all, func(u SMBUser) bool { return strings.EqualFold(u.Name, name) }) {
		return ashlar.E("user", ashlar.TooBig, name, fmt.Errorf("the cluster can have at most %d local SMB users; for more users, join an Active Directory domain", SMBUsersMax))
	}
	for _, u := range all {
		if create != nil && *create && u.CreateAccount && !strings.EqualFold(u.Name, name) && SMBAccountUID(u.Name) == SMBAccountUID(name) {
			return ashlar.E("user", ashlar.Invalid, name, fmt.Errorf("the account would have the same ID as %s; choose another name", u.Name))
		}
	}
	v := vault.New(secret, vault.SMBUser)
	return state.Change(ctx, docs, smbUserPrefix+strings.ToLower(name), func(u *SMBUser) {
		u.Name, u.Encrypted = name, v.Seal(name, hash)
		if create != nil {
			u.CreateAccount = *create
		}
	})
}

// RemoveSMBUser deletes the password and the privileges of a user, and removes the user from all shares. It
// fails with [ashlar.NotExist] if there is no such user.
func RemoveSMBUser(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	if smbUserName.MatchString(name) { // otherwise it may name a group
		if err := RevokeSMBPrivileges(ctx, docs, name); err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	d, err := state.Find(ctx, docs, smbUserPrefix+strings.ToLower(name))
	if err == nil && d.Version != 0 {
		err = removeUserFromShares(ctx, docs, name)
	}
	if err != nil {
		return err
	}
	return state.Remove(ctx, docs, "remove user", smbUserPrefix, strings.ToLower(name))
}
