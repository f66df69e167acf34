package authority

import (
	"bytes"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Reconcile repeats in older metadata the changes of trust that nodes remember. A key that was
// revoked stays revoked. With allowSecret, the cluster secret admits nodes even if it was retired;
// reopened reports that this was necessary.
func Reconcile(tx key.Tx, now int64, remembered []wire.Trust, allowSecret bool) (reopened bool, err error) {
	s, err := Load(tx)
	if err != nil || s.Version == 0 {
		return false, err
	}
	newest, revoked := s.Trust, s.Revoked
	for _, t := range remembered {
		if !bytes.Equal(t.Authority, s.Authority) {
			continue
		}
		if revoked = slices.Concat(revoked, t.Revoked); t.Version > newest.Version {
			newest = t
		}
	}
	slices.Sort(revoked)
	revoked = slices.Compact(revoked)
	for _, id := range revoked {
		if _, err := Revoke(tx, now, id); err != nil && !errors.Is(err, ashlar.NotExist) {
			return false, err
		}
	}
	s.Version, s.Revoked = newest.Version+uint64(len(revoked)), revoked
	s.EncryptData, s.SecretRetired = newest.EncryptData, newest.SecretRetired && !allowSecret
	s.publish(tx, now)
	return newest.SecretRetired && allowSecret, nil
}

// Reset discards the authority and all keys. The next leader creates a new authority.
func Reset(tx key.Tx) {
	gone := [][]byte{key.Authority(), key.Unlisted()}
	for _, kind := range []key.Kind{key.KindHolder, key.KindHolderName} {
		lo, hi := key.Range(0, kind)
		tx.Scan(lo, hi, func(k, _ []byte) bool {
			gone = append(gone, slices.Clone(k))
			return true
		})
	}
	for _, k := range gone {
		tx.Delete(k)
	}
}
