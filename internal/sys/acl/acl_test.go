package acl

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// FuzzParse: a list that is taken can be kept, read again, and asked.
func FuzzParse(f *testing.F) {
	f.Add([]byte{2, 0, 0, 0})
	f.Add(List{{Owner, 7, NoID}, {User, 6, 5}, {Group, 5, NoID}, {Mask, 7, NoID}, {Other, 0, NoID}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := Parse(b)
		if err != nil || len(l) == 0 {
			return
		}
		again, err := Parse(l.Encode())
		if err != nil || !slices.Equal(l, again) {
			t.Fatalf("%v becomes %v, %v", l, again, err)
		}
		if l.Allows(&ashlar.Cred{UID: 5, GID: 5}, 5, 8) {
			t.Fatal("more than there is is allowed")
		}
		mode := l.Inherit(0o640)
		if mode&^0o640 != 0 || l.Mode() != mode {
			t.Fatalf("%o granted of 640, the list says %o", mode, l.Mode())
		}
	})
}

func TestANewGroupGivesNoOneElseMoreAccess(t *testing.T) {
	const team = 9
	others := []ashlar.Cred{{UID: 5, GID: 5}, {UID: 6, GID: 1}, {UID: 6, GID: 7}, {UID: 6, GID: 6}}
	for mask := range uint16(8) {
		named := List{{Owner, 7, NoID}, {User, 7, 5}, {Group, 6, NoID}, {NamedGroup, 3, 7}, {Mask, mask, NoID}, {Other, 4, NoID}}
		for _, before := range []List{named, FromMode(0o700 | mask<<3)} {
			for perm := range uint16(8) {
				after, err := Parse(before.WithGroup(team, perm).Encode())
				if err != nil || !after.Allows(&ashlar.Cred{UID: 6, GID: team}, 1, perm) {
					t.Fatalf("%v with %o gives %v: %v", before, perm, after, err)
				}
				for _, c := range others {
					for want := range uint16(8) {
						if before.Allows(&c, 1, want) != after.Allows(&c, 1, want) {
							t.Errorf("%v with %o changes the access %o of %v", before, perm, want, c)
						}
					}
				}
			}
		}
	}
}
