package trust

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestACachedGrantAllowsNothingElse(t *testing.T) {
	r := NewKeyRing(nil, nil)
	r.SetTrust(&wire.Trust{Version: 1, GrantKey: []byte("first")})
	g := r.Grant(1, 2, Terms{Gen: 3})
	accepted := func(_ Terms, err error) bool { return err == nil }
	cache := func() {
		if terms, err := r.Granted(1, 2, g); err != nil || terms != (Terms{Gen: 3}) {
			t.Fatalf("a valid grant: got %+v, %v", terms, err)
		}
	}
	for i := range len(g) {
		changed := []byte(g)
		changed[i] ^= 1
		if cache(); accepted(r.Granted(1, 2, wire.Grant(changed))) {
			t.Errorf("accepted with a change of byte %d", i)
		}
	}
	const sameSlot = 1 << 20
	if cache(); accepted(r.Granted(1+sameSlot, 2, g)) {
		t.Error("accepted for another key")
	}
	if cache(); accepted(r.Granted(1, 2+sameSlot, g)) {
		t.Error("accepted for another layer")
	}
	cache()
	if r.SetTrust(&wire.Trust{Version: 2, GrantKey: []byte("second")}); accepted(r.Granted(1, 2, g)) {
		t.Error("accepted after a change of the signing key")
	}
}
