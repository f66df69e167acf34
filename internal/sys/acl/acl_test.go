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
