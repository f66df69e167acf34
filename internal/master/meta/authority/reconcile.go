package authority

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Newest returns the latest of the trust records that nodes remember, or the zero record.
func Newest(remembered []wire.Trust) *wire.Trust {
	newest := new(wire.Trust)
	for i := range remembered {
		if remembered[i].Version > newest.Version {
			newest = &remembered[i]
		}
	}
	return newest
}

// Reconcile repeats in older metadata the changes of trust that nodes remember. A key that was
// revoked stays revoked. settings has the latest switches. With allowSecret, the cluster secret admits
// nodes until all have certificates; reopened reports that it was retired before.
func Reconcile(tx key.Tx, now int64, remembered []wire.Trust, settings *wire.Trust, allowSecret bool) (reopened bool, err error) {
	s, err := Load(tx)
	if err != nil || s.Version == 0 {
		return false, err
	}
	revoked := s.Revoked
	for _, t := range remembered {
		revoked = slices.Concat(revoked, t.Revoked)
	}
	slices.Sort(revoked)
	revoked = slices.Compact(revoked)
	for _, id := range revoked {
		if _, err := Revoke(tx, now, id); err != nil && !errors.Is(err, ashlar.NotExist) {
			return false, err
		}
	}
	s.Version, s.Revoked = max(s.Version, settings.Version)+uint64(len(revoked)), revoked
	s.EncryptData, s.SecretRetired = settings.EncryptData, settings.SecretRetired && !allowSecret
	s.publish(tx, now)
	if reopened = settings.SecretRetired && allowSecret; reopened {
		key.StoreMark(tx, key.RetireSecret())
	}
	return reopened, nil
}

// Reset discards the authority and all keys. The next leader creates a new authority, and then retires the secret.
func Reset(tx key.Tx) {
	for _, kind := range []key.Kind{key.KindAuthority, key.KindUnlisted, key.KindPrincipal, key.KindPrincipalName, key.KindRenewal} {
		deleteAll(tx, kind)
	}
	key.StoreMark(tx, key.RetireSecret())
}
