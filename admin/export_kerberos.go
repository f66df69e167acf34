package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

const (
	// NFSDocuments is the common name prefix of all NFS documents: the exports, the keytab and the
	// principals.
	NFSDocuments    = "export"
	keytabDocument  = NFSDocuments + "-keytab"
	principalPrefix = NFSDocuments + "-principal/"
)

// Limits of Kerberos.
const (
	KeytabMax     = 32 << 10 // bytes of the keytab
	PrincipalsMax = 4096     // mapped principals
)

// storedKeytab is the document of the keytab, which a vault.Vault encrypts.
type storedKeytab struct {
	Encrypted []byte `json:"sealed"`
}

// SetKeytab replaces the Kerberos keytab with which all gateways serve NFS. The keytab is stored
// encrypted with the secret from [Conn.Secret].
func SetKeytab(ctx context.Context, docs ashlar.DocumentStore, secret, keytab []byte) error {
	switch {
	case len(keytab) > KeytabMax:
		return ashlar.E("keytab", ashlar.TooBig, "", fmt.Errorf("the keytab has %d bytes, but the limit is %d", len(keytab), KeytabMax))
	case len(secret) == 0:
		return ashlar.E("keytab", ashlar.Auth, "", errors.New("the keytab is encrypted with the cluster secret, which only administrators have"))
	}
	v := vault.New(secret, vault.Keytab)
	return state.Change(ctx, docs, keytabDocument, func(k *storedKeytab) { k.Encrypted = v.Seal(keytabDocument, keytab) })
}

// ReadKeytab returns the keytab, or nil if there is none. It fails with [ashlar.Auth] for a wrong
// secret.
func ReadKeytab(ctx context.Context, docs ashlar.DocumentReader, secret []byte) ([]byte, error) {
	all, err := state.ReadAll[storedKeytab](ctx, docs, keytabDocument)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	v := vault.New(secret, vault.Keytab)
	keytab, err := v.Open(keytabDocument, all[0].Encrypted)
	if err != nil {
		return nil, ashlar.E("keytab", ashlar.Auth, "", errors.New("the keytab was encrypted with a different cluster secret; set it again with `ashlar export keytab set`"))
	}
	return keytab, nil
}

// RemoveKeytab deletes the keytab, so that the gateways no longer accept Kerberos tickets. It fails
// with [ashlar.NotExist] if no keytab is set.
func RemoveKeytab(ctx context.Context, docs ashlar.DocumentStore) error {
	return state.Remove(ctx, docs, "remove", "", keytabDocument)
}

// Principal maps a Kerberos principal to a Unix user. It takes precedence over the accounts on the
// gateways' machines.
type Principal struct {
	Name   string   `json:"name"`             // such as alice@EXAMPLE.COM
	UID    uint32   `json:"uid"`              // user ID
	GID    uint32   `json:"gid"`              // primary group
	Groups []uint32 `json:"groups,omitempty"` // supplementary groups
}

var principalName = lazyregexp.New(`^\PC{1,255}@[^\pC@ ]{1,128}$`)

// ReadPrincipals lists the mapped principals.
func ReadPrincipals(ctx context.Context, docs ashlar.DocumentReader) ([]Principal, error) {
	return state.ReadAll[Principal](ctx, docs, principalPrefix)
}

// PutPrincipal adds or replaces the mapping of a principal.
func PutPrincipal(ctx context.Context, docs ashlar.DocumentStore, p Principal) error {
	switch {
	case !principalName.MatchString(p.Name):
		return ashlar.E("principal", ashlar.Invalid, p.Name, errors.New("expected NAME@REALM, as shown by klist"))
	case p.UID == math.MaxUint32 || p.GID == math.MaxUint32:
		return ashlar.E("principal", ashlar.Invalid, p.Name, errors.New("4294967295 is not a valid user or group ID"))
	case len(p.Groups) > ashlar.GroupsMax:
		return ashlar.E("principal", ashlar.TooBig, p.Name, fmt.Errorf("a principal can have at most %d groups", ashlar.GroupsMax))
	}
	all, err := ReadPrincipals(ctx, docs)
	if err != nil {
		return err
	}
	if len(all) >= PrincipalsMax && !slices.ContainsFunc(all, func(o Principal) bool { return o.Name == p.Name }) {
		return ashlar.E("principal", ashlar.TooBig, p.Name, fmt.Errorf("the cluster can map at most %d principals; for more users, create accounts on the gateway machines", PrincipalsMax))
	}
	return state.Change(ctx, docs, principalPrefix+p.Name, func(o *Principal) { *o = p })
}

// RemovePrincipal deletes the mapping of a principal. It fails with [ashlar.NotExist] if the
// principal is not mapped.
func RemovePrincipal(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	return state.Remove(ctx, docs, "remove principal", principalPrefix, name)
}
