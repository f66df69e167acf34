package authority

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rotation replaces the CA in three commits: Begin, Switch and Finish. See docs/internals/protocol/trust.md.

// Renewal is the progress of one key in a rotation.
type Renewal uint64

// The steps, in order.
const (
	NotRenewed Renewal = iota
	Issued             // the new CA has issued a certificate
	Stored             // the holder has it on stable storage
)

// RenewalOf returns the progress of a key.
func RenewalOf(tx key.Tx, id wire.KeyID) (Renewal, error) {
	n, _, err := key.LoadNumber(tx, key.Renewal(uint64(id)))
	return Renewal(n), err
}

// RecordRenewal records the progress of a key, if authority is the new CA of a rotation.
func RecordRenewal(tx key.Tx, authority []byte, id wire.KeyID, r Renewal) error {
	s, err := Load(tx)
	if err != nil || s.Phase == wire.RotationNone || !bytes.Equal(s.Newest(), authority) {
		return err
	}
	was, err := RenewalOf(tx, id)
	if err == nil && was < r {
		key.StoreNumber(tx, key.Renewal(uint64(id)), r)
	}
	return err
}

// Begin makes the nodes accept a new CA. It replaces the new CA of an unfinished first phase.
func (s *State) Begin(tx key.Tx, now int64, certificate, encrypted []byte) {
	deleteAll(tx, key.KindRenewal)
	s.Phase, s.Other, s.OtherEncryptedKey = wire.RotationNodes, certificate, encrypted
	s.publish(tx, now)
}

// Switch makes the new CA the one that issues certificates. The old CA stays valid. bridge may be nil.
func (s *State) Switch(tx key.Tx, now int64, bridge []byte) {
	s.Authority, s.Other = s.Other, s.Authority
	s.EncryptedKey, s.OtherEncryptedKey = s.OtherEncryptedKey, s.EncryptedKey
	if bridge != nil {
		s.Bridges = slices.Concat([][]byte{bridge}, s.Bridges[:min(len(s.Bridges), wire.BridgesMax-1)])
	}
	s.Phase = wire.RotationClients
	s.publish(tx, now)
}

// Finish discards the old CA. It revokes the keys that have no certificate from the new CA, and returns their holders.
func (s *State) Finish(tx key.Tx, now int64) (revoked []wire.Principal, _ error) {
	keys, err := Valid(tx)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		r, err := RenewalOf(tx, k.Principal.ID)
		if err == nil && r == NotRenewed {
			revoked, err = append(revoked, k.Principal), s.revoke(tx, now, k)
		}
		if err != nil {
			return nil, err
		}
	}
	s.DiscardOther(tx, now)
	return revoked, nil
}

// DiscardOther ends a rotation, and keeps only the CA that issues certificates.
func (s *State) DiscardOther(tx key.Tx, now int64) {
	deleteAll(tx, key.KindRenewal)
	s.Phase, s.Other, s.OtherEncryptedKey = wire.RotationNone, nil, nil
	s.publish(tx, now)
}

// Valid returns all keys that are not revoked.
func Valid(tx key.Tx) (keys []wire.Key, _ error) {
	for after := wire.KeyID(0); ; {
		page, err := List(tx, after)
		if err != nil {
			return nil, err
		}
		for _, k := range page.Keys {
			if after = k.Principal.ID; k.Revoked == 0 {
				keys = append(keys, k)
			}
		}
		if !page.More {
			return keys, nil
		}
	}
}

func deleteAll(tx key.Tx, kind key.Kind) {
	var gone [][]byte
	lo, hi := key.Range(0, kind)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		gone = append(gone, slices.Clone(k))
		return true
	})
	for _, k := range gone {
		tx.Delete(k)
	}
}
