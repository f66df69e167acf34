package authority

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func founded(t *testing.T) *metatest.Mem {
	t.Helper()
	tx := new(metatest.Mem)
	for i, want := range []bool{true, false} {
		if changed, err := Found(tx, 100, []byte{byte(i)}, nil); changed != want || err != nil {
			t.Fatalf("authority %d: %v, %v", i, changed, err)
		}
	}
	return tx
}

func TestAKeyIsWhatItWasMadeUntilItIsRevoked(t *testing.T) {
	tx := founded(t)
	add := func(id wire.KeyID, name string, r wire.Rights, changes bool, want error) {
		t.Helper()
		changed, err := Add(tx, &wire.Key{Principal: wire.Principal{Kind: wire.PrincipalKey, ID: id, Name: name, Rights: r}})
		if changed != changes || !errors.Is(err, want) {
			t.Errorf("changed %v, %v; want %v, %v", changed, err, changes, want)
		}
	}
	revoke := func(id wire.KeyID, changes bool, want error) {
		t.Helper()
		if h, err := Revoke(tx, 5, id); (h != nil) != changes || !errors.Is(err, want) {
			t.Errorf("revoked %v, %v", h, err)
		}
	}
	add(9, "web", wire.Rights{}, true, nil)
	add(9, "web", wire.Rights{}, false, nil)
	add(9, "web", wire.Rights{Admin: true}, false, ashlar.Exist)
	add(2, "web", wire.Rights{}, false, ashlar.Exist)
	add(2, "secret", wire.Rights{}, false, ashlar.Invalid)
	add(2, "ops", wire.Rights{Admin: true, ReadOnly: true}, false, ashlar.Invalid)
	revoke(2, false, ashlar.NotExist)
	revoke(9, true, nil)
	add(9, "web", wire.Rights{}, false, ashlar.Auth)
	add(2, "web", wire.Rights{}, true, nil)
	revoke(9, false, nil) // comes late, and leaves the name to its new key
	add(3, "web", wire.Rights{}, false, ashlar.Exist)
	revoke(2, true, nil)
	s, err := Load(tx)
	if err != nil || !slices.Equal(s.Revoked, []wire.KeyID{2, 9}) || s.Version != 102 {
		t.Errorf("%+v, %v", s, err)
	}
	s.Keys = wire.KeysMax
	key.Store(tx, key.Authority(), s)
	add(3, "web", wire.Rights{}, false, ashlar.TooBig)
}

func TestALateSwitchDoesNotUndoALaterOne(t *testing.T) {
	tx := founded(t)
	for i, step := range []struct {
		wire.SetTrust
		want error
	}{
		{wire.SetTrust{Version: 100, Change: wire.AuthenticateData}, nil},
		{wire.SetTrust{Version: 100, Change: wire.AuthenticateData}, nil},
		{wire.SetTrust{Version: 101, Change: wire.EncryptData}, nil},
		{wire.SetTrust{Version: 100, Change: wire.AuthenticateData}, ashlar.Conflict},
	} {
		if _, err := Set(tx, 0, &step.SetTrust); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v", i, err)
		}
	}
	if s, _ := Load(tx); !s.EncryptData {
		t.Error("data is not encrypted")
	}
}

func TestKeysAreListedInPages(t *testing.T) {
	tx := founded(t)
	for id := range wire.KeyID(wire.KeysPageMax + 1) {
		if _, err := Add(tx, &wire.Key{Principal: wire.Principal{Kind: wire.PrincipalNode, ID: (id + 1) << 53, Name: fmt.Sprint(id)}}); err != nil {
			t.Fatal(err)
		}
	}
	for after, want := range map[wire.KeyID]int{0: wire.KeysPageMax, 1: wire.KeysPageMax, wire.KeysPageMax: 1} {
		if page, err := List(tx, after<<53); err != nil || len(page.Keys) != want || page.More != (after == 0) || page.Keys[0].Principal.ID != (after+1)<<53 {
			t.Errorf("after %d: %d keys, more %v, %v", after, len(page.Keys), page.More, err)
		}
	}
}

func TestRevokingAnUnlistedKeyLeavesItsNameToTheListedKey(t *testing.T) {
	tx := founded(t)
	web := func(id wire.KeyID) wire.Principal {
		return wire.Principal{Kind: wire.PrincipalKey, ID: id, Name: "web"}
	}
	adopt := func(h wire.Principal, wantAdopted, wantRevoked bool) {
		t.Helper()
		if adopted, revoked, err := Adopt(tx, 5, &h); adopted != wantAdopted || revoked != wantRevoked || err != nil {
			t.Errorf("key %v: adopted %v, revoked %v, %v", h.ID, adopted, revoked, err)
		}
	}
	adopt(web(1), true, false)
	if changed, err := Set(tx, 5, &wire.SetTrust{Change: wire.RevokeUnlisted}); !changed || err != nil {
		t.Fatal(changed, err)
	}
	adopt(web(1), false, false)
	adopt(web(2), true, true)
	adopt(wire.Principal{Kind: wire.PrincipalNode, ID: 3, Name: "n3"}, true, false)
	if _, err := Add(tx, &wire.Key{Principal: web(4)}); !errors.Is(err, ashlar.Exist) {
		t.Errorf("a third key with the name: %v", err)
	}
	if s, _ := Load(tx); !slices.Equal(s.Revoked, []wire.KeyID{2}) {
		t.Errorf("revoked: %v", s.Revoked)
	}
}
