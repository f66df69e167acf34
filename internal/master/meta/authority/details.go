package authority

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type detailsRecord struct{ wire.KeyDetails }

func (r *detailsRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.KeyDetails.Fields(c)
}

// Details returns the stored details of a key. They are blank if it has none.
func Details(tx key.Tx, ref wire.KeyRef) (wire.KeyDetails, error) {
	r := detailsRecord{wire.KeyDetails{Key: ref}}
	_, err := key.Load(tx, key.KeyDetails(ref), &r)
	return r.KeyDetails, err
}

// EndedByExpiry reports whether a key had expired when it was revoked.
func EndedByExpiry(tx key.Tx, id wire.KeyID) (bool, error) {
	d, err := Details(tx, id.Ref())
	if err != nil || d.Expires == 0 {
		return false, err
	}
	k, err := Find(tx, id)
	return k != nil && k.Revoked >= d.Expires, err
}

// SetDetails evaluates wire.SetKeyDetails. It returns the key's holder, or nil if nothing has changed or the key is unknown.
func SetDetails(tx key.Tx, now int64, m *wire.SetKeyDetails) (*wire.Principal, error) {
	var k record
	known, err := key.Load(tx, key.Principal(uint64(m.ID)), &k)
	if err != nil {
		return nil, err
	}
	d, err := Details(tx, m.ID.Ref())
	if err != nil || d.Owner == m.Owner && d.Expires == m.Expires {
		return nil, err
	}
	var why string
	switch {
	case k.Revoked != 0 || d.Expires != 0 && d.Expires <= now:
		why = "the key was revoked or has expired; create a new key"
	case k.Principal.Kind == wire.PrincipalNode:
		why = "the key of a node has no owner and does not expire"
	case m.Expires != 0 && m.Expires <= now:
		why = "the expiry must be in the future; to end the key now, revoke it"
	}
	if why != "" {
		return nil, ashlar.E("change key", ashlar.Invalid, m.ID.String(), errors.New(why))
	}
	d.Owner, d.Expires = m.Owner, m.Expires
	if key.Store(tx, key.KeyDetails(d.Key), &detailsRecord{d}); !known {
		return nil, nil
	}
	return &k.Principal, nil
}

// RecordUse stores the time of a key's last use.
func RecordUse(tx key.Tx, ref wire.KeyRef, at int64) error {
	d, err := Details(tx, ref)
	if err == nil {
		d.LastUsed = at
		key.Store(tx, key.KeyDetails(ref), &detailsRecord{d})
	}
	return err
}

// ScanDetails calls f with the details of the keys that sort after a key, until f returns false.
func ScanDetails(tx key.Tx, after wire.KeyRef, f func(wire.KeyDetails) bool) (err error) {
	_, hi := key.Range(0, key.KindKeyDetails)
	tx.Scan(append(key.KeyDetails(after), 0), hi, func(k, v []byte) bool {
		var r detailsRecord
		if err = key.Decode(v, &r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		return err == nil && f(r.KeyDetails)
	})
	return err
}

// RememberRevoked adds the ID of an S3 key to the revoked IDs, which all nodes remember. It leaves half of
// their limit to the other keys.
func RememberRevoked(tx key.Tx, now int64, id wire.KeyID) error {
	s, err := Load(tx)
	if err != nil {
		return err
	}
	if i, found := slices.BinarySearch(s.Revoked, id); !found && s.Version != 0 && s.Keys < wire.KeysMax/2 {
		s.Keys, s.Revoked = s.Keys+1, slices.Insert(s.Revoked, i, id)
		s.publish(tx, now)
	}
	return nil
}
