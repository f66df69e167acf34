package session

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// KeyOf returns the key that a session was opened with, 0 for none. It is a record beside the
// session's, which masters of a release without keys have to read.
func KeyOf(tx key.Tx, id ashlar.SessionID) (wire.KeyID, error) {
	n, _, err := key.LoadNumber(tx, key.SessionKey(id))
	return wire.KeyID(n), err
}

// CountOf returns how many sessions of a key are open, or expired and not swept.
func CountOf(tx key.Tx, of wire.KeyID) (n int, err error) {
	var ids []ashlar.SessionID
	lo, hi := key.Range(0, key.KindSessionKey)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var has key.Number
		if err = key.Decode(v, &has); wire.KeyID(has) == of {
			ids = append(ids, ashlar.SessionID(key.Tail64(k, 0)))
		}
		return err == nil
	})
	for _, id := range ids {
		s, err := Get(tx, id)
		if err != nil {
			return 0, err
		}
		if s != nil && s.State != Closed {
			n++
		}
	}
	return n, err
}
