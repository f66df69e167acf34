// Package authority keeps what the masters know of trust: their authority, with its key
// sealed, the switches of wire.Trust, and the keys that were given certificates. It signs
// nothing. Every change may be repeated: it then reports that nothing changed.
//
// It is pure, as all of meta is; what survives a crash is what the log has.
package authority

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// State is the record of the authority. Its Version is 0 while there is none.
type State struct {
	wire.Trust               // without the grant keys
	EncryptedKey      []byte // the authority's key
	OtherEncryptedKey []byte // the key of Other; empty if a restore has lost it
	Keys              uint32 // how many there are, revoked ones too
}

func (s *State) Fields(c *wire.Codec) {
	version := key.VersionSince(c, 1, 2)
	s.Trust.Fields(c)
	wire.Blob(c, &s.EncryptedKey, wire.KeyBytesMax)
	wire.U32(c, &s.Keys)
	if version >= 2 {
		s.Rotation.Fields(c)
		wire.Blob(c, &s.OtherEncryptedKey, wire.KeyBytesMax)
	}
}

// record is that of a key.
type record struct{ wire.Key }

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.Key.Fields(c)
}

// Load returns the state.
func Load(tx key.Tx) (*State, error) {
	s := new(State)
	_, err := key.Load(tx, key.Authority(), s)
	return s, err
}

// publish stores a change of Trust. Its version is the time, so that it is above what nodes
// have heard even if all masters were put back from images.
func (s *State) publish(tx key.Tx, now int64) {
	s.Version = max(s.Version+1, uint64(max(now, 0)))
	key.Store(tx, key.Authority(), s)
}

// Found makes an authority the cluster's, unless that has one.
func Found(tx key.Tx, now int64, certificate, encrypted []byte) (changed bool, err error) {
	s, err := Load(tx)
	if err != nil || s.Version != 0 {
		return false, err
	}
	s.Authority, s.EncryptedKey, s.EncryptData = certificate, encrypted, true
	s.publish(tx, now)
	return true, nil
}

// EncryptData turns on the encryption of data in transit, if the cluster has an authority.
func EncryptData(tx key.Tx, now int64) error {
	s, err := Load(tx)
	if err == nil && s.Version != 0 && !s.EncryptData {
		s.EncryptData = true
		s.publish(tx, now)
	}
	return err
}

// Set evaluates wire.SetTrust. There must be an authority.
func Set(tx key.Tx, now int64, m *wire.SetTrust) (changed bool, err error) {
	s, err := Load(tx)
	if err != nil {
		return false, err
	}
	switch m.Change {
	case wire.EncryptData, wire.AuthenticateData:
		want := m.Change == wire.EncryptData
		changed, s.EncryptData = s.EncryptData != want, want
	case wire.RetireSecret:
		changed, s.SecretRetired = !s.SecretRetired, true
	case wire.RevokeUnlisted: // nothing undoes it, and nodes do not need to know
		changed = !RevokesUnlisted(tx)
		key.StoreMark(tx, key.Unlisted())
		return changed, nil
	default:
		return false, ashlar.E("change trust settings", ashlar.Unsupported, fmt.Sprint("change ", m.Change), nil)
	}
	if !changed {
		return false, nil
	}
	if s.Version != m.Version { // or a request that comes late would undo a later one
		return false, ashlar.E("change trust settings", ashlar.Conflict, "", errors.New("the trust settings were changed by another request at the same time; try again"))
	}
	s.publish(tx, now)
	return true, nil
}

// Add records a key, which may have a certificate if there is no error. There must be an
// authority. A node has several keys if it was installed several times.
func Add(tx key.Tx, k *wire.Key) (changed bool, err error) {
	h := &k.Principal
	fail := func(kind ashlar.Kind, why string) (bool, error) {
		return false, ashlar.E("issue certificate for", kind, h.String(), errors.New(why))
	}
	if why := flaw(h); why != "" {
		return fail(ashlar.Invalid, why)
	}
	var old record
	switch there, err := key.Load(tx, key.Principal(uint64(h.ID)), &old); {
	case err != nil:
		return false, err
	case there && old.Revoked != 0:
		return fail(ashlar.Auth, "this key was revoked")
	case there && !bytes.Equal(key.Encode(&old.Principal), key.Encode(h)):
		return fail(ashlar.Exist, "this public key already has a certificate with different contents")
	case there:
		return false, nil
	}
	s, err := Load(tx)
	if err != nil {
		return false, err
	}
	if _, revoked := slices.BinarySearch(s.Revoked, h.ID); revoked { // a restore has lost its record
		return fail(ashlar.Auth, "this key was revoked")
	}
	if s.Keys >= wire.KeysMax {
		return fail(ashlar.TooBig, fmt.Sprintf("the cluster has reached its lifetime limit of %d keys, including revoked keys", wire.KeysMax))
	}
	if h.Kind == wire.PrincipalKey {
		if _, taken := tx.Get(key.PrincipalName(h.Name)); taken {
			return fail(ashlar.Exist, "a key with this name already exists")
		}
		key.StoreNumber(tx, key.PrincipalName(h.Name), h.ID)
	}
	s.Keys++
	key.Store(tx, key.Authority(), s)
	key.Store(tx, key.Principal(uint64(h.ID)), &record{*k})
	return true, nil
}

// flaw says why there can be no such holder, "" if there can.
func flaw(h *wire.Principal) string {
	switch {
	case h.Kind != wire.PrincipalNode && h.Kind != wire.PrincipalKey:
		return "the certificate must be for a node or for a client key"
	case h.Kind == wire.PrincipalKey && (h.Name == "secret" || h.Name == "token"):
		return "this name is reserved, because the event log uses it for other credentials"
	case h.Administers() && (h.ReadOnly || h.Squash || len(h.Volumes) > 0):
		return "an administrator key cannot be read-only, squashed or restricted to volumes, because it could create an unrestricted key"
	}
	return ""
}

// Find returns the record of a key, or nil.
func Find(tx key.Tx, id wire.KeyID) (*wire.Key, error) {
	var r record
	if there, err := key.Load(tx, key.Principal(uint64(id)), &r); err != nil || !there {
		return nil, err
	}
	return &r.Key, nil
}

// Revoke revokes a key and returns its holder, nil if it was revoked before. Its name is free
// for another.
func Revoke(tx key.Tx, now int64, id wire.KeyID) (*wire.Principal, error) {
	k, err := Find(tx, id)
	switch {
	case err != nil:
		return nil, err
	case k == nil:
		return nil, ashlar.E("revoke", ashlar.NotExist, "key "+id.String(), nil)
	case k.Revoked != 0:
		return nil, nil
	}
	s, err := Load(tx)
	if err == nil {
		err = s.revoke(tx, now, *k)
	}
	if err != nil {
		return nil, err
	}
	s.publish(tx, now)
	return &k.Principal, nil
}

// revoke stores the revocation of a key in its record. The caller must publish s.
func (s *State) revoke(tx key.Tx, now int64, k wire.Key) error {
	h := &k.Principal
	k.Revoked = max(now, 1)
	key.Store(tx, key.Principal(uint64(h.ID)), &record{k})
	// A key that Adopt has recorded may share its name with another.
	named, _, err := key.LoadNumber(tx, key.PrincipalName(h.Name))
	if wire.KeyID(named) == h.ID {
		tx.Delete(key.PrincipalName(h.Name))
	}
	if i, listed := slices.BinarySearch(s.Revoked, h.ID); !listed {
		s.Revoked = slices.Insert(s.Revoked, i, h.ID)
	}
	return err
}

// RevokeEarlier revokes the other certificates of the node that h names, and returns their number.
func RevokeEarlier(tx key.Tx, now int64, h *wire.Principal) (revoked int, err error) {
	keys, err := keysOfNode(tx, h.Name)
	for _, k := range keys {
		if k.Principal.ID == h.ID || k.Revoked != 0 {
			continue
		}
		if _, err := Revoke(tx, now, k.Principal.ID); err != nil {
			return 0, err
		}
		revoked++
	}
	return revoked, err
}

// NodeRemoved reports whether a node has had certificates, and all of them are revoked.
func NodeRemoved(tx key.Tx, name string) (bool, error) {
	keys, err := keysOfNode(tx, name)
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(k wire.Key) bool { return k.Revoked == 0 }), err
}

func keysOfNode(tx key.Tx, name string) (keys []wire.Key, err error) {
	for page, after := (&wire.Keys{More: true}), wire.KeyID(0); page.More; {
		if page, err = List(tx, after); err != nil {
			return nil, err
		}
		for _, k := range page.Keys {
			if after = k.Principal.ID; k.Principal.Kind == wire.PrincipalNode && k.Principal.Name == name {
				keys = append(keys, k)
			}
		}
	}
	return keys, nil
}

// List returns a page of the keys whose IDs are above after.
func List(tx key.Tx, after wire.KeyID) (page *wire.Keys, err error) {
	page = new(wire.Keys)
	_, hi := key.Range(0, key.KindPrincipal)
	tx.Scan(append(key.Principal(uint64(after)), 0), hi, func(k, v []byte) bool {
		if page.More = len(page.Keys) == wire.KeysPageMax; page.More {
			return false
		}
		var r record
		if err = key.Decode(v, &r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		page.Keys = append(page.Keys, r.Key)
		return err == nil
	})
	return page, err
}
