package authority

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A key that was created after a metadata backup is unlisted after its restore. It has a valid
// certificate, but no record. The masters learn of such a key only when it is used.

// unknownCreator stands in wire.Key.By for a key that Adopt has recorded.
const unknownCreator = "(unknown)"

// Adopt records an unlisted key, so that it can be listed and revoked. It reports whether it did.
// A client key is revoked at once after the change wire.RevokeUnlisted.
func Adopt(tx key.Tx, now int64, h *wire.Principal) (adopted, revoked bool, err error) {
	s, err := Load(tx)
	if _, listed := tx.Get(key.Principal(uint64(h.ID))); err != nil || listed || s.Version == 0 || s.Keys >= wire.KeysMax {
		return false, false, err
	}
	s.Keys++
	key.Store(tx, key.Authority(), s)
	key.Store(tx, key.Principal(uint64(h.ID)), &record{wire.Key{Principal: *h, Created: now, By: unknownCreator}})
	if h.Kind != wire.PrincipalKey {
		return true, false, nil
	}
	if RevokesUnlisted(tx) {
		_, err = Revoke(tx, now, h.ID)
		return true, true, err
	}
	if _, taken := tx.Get(key.PrincipalName(h.Name)); !taken {
		key.StoreNumber(tx, key.PrincipalName(h.Name), h.ID)
	}
	return true, false, nil
}

// RevokesUnlisted reports whether unlisted client keys count as revoked.
func RevokesUnlisted(tx key.Tx) bool {
	_, ok := tx.Get(key.Unlisted())
	return ok
}
