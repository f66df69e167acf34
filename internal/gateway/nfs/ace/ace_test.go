package ace

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// encode encodes entries that are written as in nfs4_acl(5).
func encode(text string) []byte {
	bits := func(s, letters string) (v uint32) {
		for _, c := range s {
			v |= 1 << strings.IndexRune(letters, c)
		}
		return v
	}
	var w xdr.Writer
	w.Uint32(uint32(len(strings.Fields(text))))
	for e := range strings.FieldsSeq(text) {
		f := strings.Split(e, ":")
		w.Uint32(uint32(strings.Index("ADUL", f[0])))
		w.Uint32(bits(f[1], "fdniSFg"))
		w.Uint32(bits(f[3], "rwanNxDtT.......dcCoy"))
		w.Text(f[2])
	}
	return w.Bytes()
}

func stored(b []byte, dir bool) (access, deflt acl.List, err error) {
	r := xdr.NewReader(b)
	l, err := Read(&r, func(name string, _ bool) (uint32, bool) {
		id, err := strconv.ParseUint(name, 10, 32)
		return uint32(id), err == nil
	})
	if err = errors.Join(err, r.Err()); err != nil {
		return nil, nil, err
	}
	return l.POSIX(dir)
}

func TestEntriesAreReadBackAsTheyAreKept(t *testing.T) {
	for _, x := range []struct {
		set, want string
		dir       bool
		mode      uint16
	}{
		{"", "A::OWNER@:tTcCy A::GROUP@:tcy A::EVERYONE@:tcy", false, 0},
		{"A::OWNER@:wa A::EVERYONE@:r", "A::OWNER@:rwatTcCy A::GROUP@:rtcy A::EVERYONE@:rtcy", false, 0o644},
		{"A::7:rwa A:g:8:xa", "D::OWNER@:rwax A::OWNER@:tTcCy D::7:x A::7:rwatcy A::GROUP@:tcy A:g:8:xtcy A::EVERYONE@:tcy", false, 0o070},
		{"A::OWNER@:r D:g:8:r A::EVERYONE@:r", "A::OWNER@:rtTcCy A::GROUP@:tcy A:g:8:tcy D::GROUP@:r D:g:8:r A::EVERYONE@:rtcy", false, 0o444},
		{"A::OWNER@:rwaDx A:fi:7:r", `A::OWNER@:rwaDxtTcCy A::GROUP@:tcy A::EVERYONE@:tcy
			A:fdi:OWNER@:rwaDxtTcCy A:fdi:7:rtcy A:fdi:GROUP@:tcy A:fdi:EVERYONE@:tcy`, true, 0o700},
	} {
		access, deflt, err := stored(encode(x.set), x.dir)
		if err != nil {
			t.Fatalf("%s: %v", x.set, err)
		}
		var w xdr.Writer
		if FromPOSIX(access, deflt, x.dir).Write(&w); !slices.Equal(w.Bytes(), encode(x.want)) || access.Mode() != x.mode {
			t.Errorf("%s is kept as %v and %v", x.set, access, deflt)
		}
	}
}

func TestWhatCanNotBeKeptIsRefused(t *testing.T) {
	var many strings.Builder
	for id := range acl.EntriesMax - 3 {
		fmt.Fprintf(&many, "A::%d:r ", id)
	}
	for text, want := range map[string]error{
		"U:S:7:r": ErrUnsupported, "A:n:7:r": ErrUnsupported, "A:i:7:r": ErrUnsupported, "A:f:7:r": ErrUnsupported,
		"A::anna@example.com:r A::7:r": ErrWho, "A::4294967295:r": ErrWho,
		many.String(): ErrTooMany, strings.Repeat("A::7:r ", entriesMax+1): ErrTooMany,
	} {
		if _, _, err := stored(encode(text), false); !errors.Is(err, want) {
			t.Errorf("%.40s: %v, want %v", text, err, want)
		}
	}
}

// allows is RFC 8881, 6.2.1, for a file of user 1 and group 1.
func (l List) allows(c *ashlar.Cred, mask uint32) bool {
	for _, e := range l {
		switch {
		case e.who == owner && c.UID != 1, e.who == group && !c.Has(1), e.tag == acl.User && c.UID != e.id, e.tag == acl.NamedGroup && !c.Has(e.id):
		case !e.deny:
			mask &^= e.mask
		case mask&e.mask != 0:
			return false
		}
	}
	return mask == 0
}

func TestNobodyGetsMoreThanWasSetAndWhatIsShownHolds(t *testing.T) {
	all := []who{owner, group, everyone, {acl.User, 1}, {acl.User, 2}, {acl.NamedGroup, 1}, {acl.NamedGroup, 2}, {acl.NamedGroup, 3}}
	rapid.Check(t, func(t *rapid.T) {
		set := List(rapid.SliceOf(rapid.Custom(func(t *rapid.T) entry {
			return entry{who: rapid.SampledFrom(all).Draw(t, "who"), deny: rapid.Bool().Draw(t, "deny"), mask: rapid.Uint32Max(63).Draw(t, "mask")}
		})).Draw(t, "entries"))
		kept, _, err := set.POSIX(false)
		if err != nil {
			t.Fatal(err)
		}
		shown := FromPOSIX(kept, nil, false)
		for n := range uint32(3 * 4 * 4 * 3) {
			c, perm := &ashlar.Cred{UID: 1 + n%3, GID: n / 3 % 4, Groups: []uint32{n / 12 % 4}}, uint16(1)<<(n/48)
			may := kept.Allows(c, 1, perm)
			if c.UID == 1 {
				may = kept.Find(acl.Owner).Perm&perm != 0
			}
			if mask := maskOf(perm, false); may && !set.allows(c, mask) || may != shown.allows(c, mask) {
				t.Fatalf("%+v may %o: %v by %v", c, perm, may, kept)
			}
		}
	})
}

// FuzzRead: what is taken is valid, and stays as it is when a client sets what it is shown.
func FuzzRead(f *testing.F) {
	f.Add(encode("A::OWNER@:rwaDx D:g:8:w A:fd:7:r A::EVERYONE@:rx"))
	f.Fuzz(func(t *testing.T, b []byte) {
		access, deflt, err := stored(b, true)
		if err != nil {
			return
		}
		for _, l := range []acl.List{access, deflt} {
			if _, err := acl.Parse(l.Encode()); err != nil {
				t.Fatalf("%v: %v", l, err)
			}
		}
		if a, d, err := FromPOSIX(access, deflt, true).POSIX(true); err != nil || !slices.Equal(a, access) || !slices.Equal(d, deflt) {
			t.Fatalf("%v and %v become %v and %v, %v", access, deflt, a, d, err)
		}
	})
}
