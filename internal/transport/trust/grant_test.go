package trust

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func granting(secret string) *KeyRing {
	r := NewKeyRing(nil, nil)
	r.SetTrust(&wire.Trust{Version: 1, GrantKey: []byte(secret)})
	return r
}

func FuzzOnlyTheGrantThatWasGivenIsTaken(f *testing.F) {
	r, terms := granting("ours"), Terms{Gen: 3}
	given := r.Grant(1, 2, terms)
	for _, g := range []wire.Grant{given, "", given[1:], r.Grant(9, 2, terms), r.Grant(1, 9, terms), granting("theirs").Grant(1, 2, terms)} {
		f.Add([]byte(g))
	}
	for i := range len(given) {
		b := []byte(given)
		b[i] ^= 1
		f.Add(b)
	}
	unaware := granting("")
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := r.Granted(1, 2, wire.Grant(b)); (err == nil) != (wire.Grant(b) == given) || err == nil && got != terms {
			t.Errorf("%x: %+v, %v", b, got, err)
		}
		if _, err := unaware.Granted(1, 2, wire.Grant(b)); err == nil {
			t.Errorf("%x is taken by a node that has nothing to judge it by", b)
		}
	})
}
