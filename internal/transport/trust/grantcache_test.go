package trust

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestACachedGrantAllowsNothingElse(t *testing.T) {
	r := NewRing(nil, nil)
	r.SetTrust(&wire.Trust{Version: 1, GrantKey: []byte("first")})
	g := r.Grant(1, 2, Terms{Gen: 3})
	accepted := func(_ Terms, ok bool) bool { return ok }
	cache := func() {
		if terms, ok := r.Granted(1, 2, g); !ok || terms != (Terms{Gen: 3}) {
			t.Fatalf("a valid grant: got %+v, %v", terms, ok)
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
