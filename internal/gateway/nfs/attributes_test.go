package nfs

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// xdrOf encodes values: an int takes four bytes.
func xdrOf(values ...any) []byte {
	var w xdr.Writer
	for _, v := range values {
		switch v := v.(type) {
		case int:
			w.Uint32(uint32(v))
		case uint64:
			w.Uint64(v)
		case string:
			w.Text(v)
		case []byte:
			w.Opaque(v)
		case bitmap:
			v.write(&w)
		default:
			v.(stateID).put(&w)
		}
	}
	return w.Bytes()
}

func opOf(values ...any) op { return func(w *xdr.Writer) { w.Raw(xdrOf(values...)) } }

func setOp(which bitmap, values ...any) op {
	return opOf(opSetAttr, anonymous, which, xdrOf(values...))
}

// try wants a call on a file to end with a status.
func (p *peer) try(what string, want status, f []byte, ops ...op) {
	p.t.Helper()
	if got := p.do(append([]op{putFH(f)}, ops...)...).status; got != want {
		p.t.Errorf("%s: status %d, want %d", what, got, want)
	}
}

// attrs returns attributes as they are sent.
func (p *peer) attrs(f []byte, which ...int) []byte {
	p.t.Helper()
	r := p.do(putFH(f), attributes(9, which...)).want(22, ok).want(9, ok)
	if got, _ := readBitmap(&r.Reader); got != bitsOf(which...) {
		p.t.Fatalf("of %v are told %x", which, got)
	}
	return r.Opaque(messageMax)
}

func (p *peer) wantAttr(f []byte, which int, values ...any) {
	p.t.Helper()
	if got, want := p.attrs(f, which), xdrOf(values...); !bytes.Equal(got, want) {
		p.t.Errorf("attribute %d is %x, want %x", which, got, want)
	}
}

// RFC 8881, 5.6 and 5.8.1.1.
func TestEveryAttributeThatIsSupportedIsTold(t *testing.T) {
	p := newSetting(t).client("one", 0)
	top := p.do(root, getFH).want(24, ok).want(10, ok).Opaque(128)
	for _, f := range [][]byte{top, p.at()} {
		p.attrs(f, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 19, 75) // the required ones
		r := xdr.NewReader(p.attrs(f, attrSupported))
		all, _ := readBitmap(&r)
		all.without(bitsOf(attrSetAccessed, attrSetModified, attrModeMask, attrModeUmask)).without(delegatedTimes).each(func(i int) {
			if len(p.attrs(f, i)) == 0 {
				t.Errorf("attribute %d has no value", i)
			}
		})
	}
	p.try("RFC 8276, 8.4: what says that it has extended attributes lists them", ok, top, opOf(74, uint64(0), 100))
}

func TestAttributesAreRefusedByClause(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	f := p.at("f")
	before := p.attrs(f, attrChange)
	for _, x := range []struct {
		clause string
		op     op
		want   status
	}{
		{"3.3.1: nanoseconds", setOp(bitsOf(attrSetModified), 1, uint64(5), 1_000_000_000), errInval},
		{"3.3.2: neither time", setOp(bitsOf(attrSetModified), 2, uint64(5), 0), errBadXDR},
		{"5.5: what can only be set", attributes(9, attrSetModified), errInval},
		{"5.5: what can only be read", setOp(bitsOf(attrChange), uint64(1)), errInval},
		{"5.9: no owner", setOp(bitsOf(attrOwner), ""), errInval},
		{"5.9: a group that can not be", setOp(bitsOf(attrGroup), "4294967295"), errBadOwner},
		{"6.2.1.1: an audit", setOp(bitsOf(attrACL), 1, 2, 0, 1, "7"), errAttrNotSupp},
		{"6.2.1.4: a file has no heirs", setOp(bitsOf(attrACL, attrMode), 1, 0, 1, 1, "7", 0), errAttrNotSupp},
		{"6.2.1.5: a name", setOp(bitsOf(attrACL), 1, 0, 0, 1, "anna@example.com"), errBadOwner},
		{"6.2.5: two modes", setOp(bitsOf(attrMode, attrModeMask), 0, 0, 0), errInval},
		{"18.7: what there is not is left out", attributes(9, 14, 95), ok},
		{"18.30: too little", setOp(bitsOf(attrMode)), errBadXDR},
		{"18.30: too much", setOp(bitsOf(attrMode), 0, 0), errBadXDR},
		{"18.30: a size", setOp(bitsOf(attrSize), ^uint64(0)), errFBig},
		{"18.32: a write of nothing", writeOp(anonymous, 100, fileSync, ""), ok},
		{"RFC 8275: a umask of what is there", setOp(bitsOf(attrModeUmask), 0, 0), errInval},
		{"RFC 8276, 8.1: a name", named(72, "a\x00b"), errInval},
		{"RFC 8276, 8.4.3: no room", opOf(74, uint64(0), 8), errTooSmall},
	} {
		p.try(x.clause, x.want, f, x.op)
	}
	if !bytes.Equal(p.attrs(f, attrChange), before) {
		t.Error("the file has changed")
	}
}

// RFC 8881, 6.2.5.
func TestAMaskSaysWhichBitsOfAModeAreSet(t *testing.T) {
	p := newSetting(t).client("one", 0)
	_, f := p.open(p.at(), "f", "o")
	p.try("masks", ok, f, setOp(bitsOf(attrModeMask), 0o117, 0o071), setOp(bitsOf(attrModeMask), 0o777, 0))
	p.wantAttr(f, attrMode, 0o611)
}

func TestMacOSMaySetTheTimeOfCreation(t *testing.T) {
	p := newSetting(t).client("one", 0)
	_, f := p.open(p.at(), "f", "o")
	r := p.do(putFH(f), setOp(bitsOf(attrMode, attrCreated), 0o600, uint64(5), 0)).want(22, ok).want(opSetAttr, ok)
	if set, _ := readBitmap(&r.Reader); set != bitsOf(attrMode) {
		t.Errorf("set are %x", set)
	}
	p.wantAttr(f, attrMode, 0o600)
}

func TestWhoAsksForSpaceAloneIsToldHowItIsNow(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	if combined, alone := p.attrs(p.at(), attrChange, 44), p.attrs(p.at(), 44); !bytes.HasSuffix(combined, alone) {
		t.Errorf("%x beside a file, %x alone", combined, alone)
	}
	s.here.c.SetQuota(8192)
	p.wantAttr(p.at(), 44, uint64(8192))
}

// RFC 8881, 5.8.1.4.
func TestAWriteShowsInTheChangeAttributeWhateverClocksSay(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	ahead := &wire.SetAttr{Inode: s.inode("f"), Valid: wire.SetCtime, Ctime: time.Now().Add(time.Hour).UnixNano()}
	if _, err := s.mount.SetAttr(t.Context(), superuser, ahead); err != nil {
		t.Fatal(err)
	}
	p := s.client("one", 0)
	id, f := p.open(p.at(), "f", "o")
	for _, stable := range []uint32{unstable, unstable, fileSync} {
		before := p.attrs(f, attrChange)
		p.try("write", ok, f, writeOp(id, 0, stable, "x"))
		if after := p.attrs(f, attrChange); bytes.Equal(after, before) {
			t.Errorf("%x after %x", after, before)
		}
	}
}

func (s *setting) inode(name string) ashlar.Inode {
	s.t.Helper()
	a, err := s.mount.Lookup(s.t.Context(), superuser, filetest.Root, name)
	if err != nil {
		s.t.Fatal(err)
	}
	return a.Inode
}

// RFC 8881, 18.1.
func TestNamesAreChangedOnlyWhereTheyCanBeLookedUp(t *testing.T) {
	s := newSetting(t)
	p, q := s.client("one", 0), s.client("two", 7)
	p.try("mkdir", ok, p.at(), mkdir("d", 0o666))
	if r := q.do(putFH(p.at("d")), opOf(3, 0x3f)).want(22, ok).want(3, ok); r.Uint32() != 0x1f || r.Uint32() != accessRead {
		t.Error("more or less than reading is granted")
	}
}

// RFC 8881, 6.4.
func TestAccessControlListsAreThoseOfMounts(t *testing.T) {
	const anybody, owner, inherited = 0x120080, 0x160180, 3
	s := newSetting(t)
	p, anna, bert := s.client("one", 0), s.client("anna", 7), s.client("bert", 8)
	p.try("mkdir", ok, p.at(), opOf(6, 2, "d", bitsOf(attrACL), xdrOf(2, 0, inherited, 0x67, "OWNER@", 0, inherited, 0x21, "7")))
	d := p.at("d")
	p.wantAttr(d, attrMode, 0o750)
	b, err := s.mount.GetXattr(t.Context(), superuser, s.inode("d"), acl.Default)
	if l, _ := acl.Parse(b); err != nil || !slices.Contains(l, acl.Entry{Tag: acl.User, Perm: 5, ID: 7}) {
		t.Errorf("a mount has %v, %v", l, err)
	}
	_, f := p.open(d, "f", "o")
	p.wantAttr(f, attrACL, 4, 0, 0, owner|7, "OWNER@", 0, 0, anybody|1, "7", 0, 0, anybody, "GROUP@", 0, 0, anybody, "EVERYONE@")
	anna.try("who is named reads", ok, f, readOp(anonymous, 0, 1))
	anna.try("and does not write", errAccess, f, writeOp(anonymous, 0, fileSync, "x"))
	anna.try("nor set the list", errPerm, f, setOp(bitsOf(attrACL), 0))
	bert.try("who is not", errAccess, f, readOp(anonymous, 0, 1))
	p.try("chmod", ok, f, setOp(bitsOf(attrMode), 0o600))
	anna.try("6.4.1.1: a mode takes away", errAccess, f, readOp(anonymous, 0, 1))

	p.try("deny", ok, f, setOp(bitsOf(attrACL), 3, 1, 0, 1, "7", 1, 0, 1, "GROUP@", 0, 0, 1, "EVERYONE@"))
	anna.try("who is denied", errAccess, f, readOp(anonymous, 0, 1))
	bert.try("everyone else", ok, f, readOp(anonymous, 0, 1))

	p.try("6.4.1.3: with a mode", ok, d, setOp(bitsOf(attrACL, attrMode), 1, 0, 0, 0x67, "OWNER@", 0o1777))
	if a, err := s.mount.GetAttr(t.Context(), superuser, s.inode("d")); err != nil || a.Mode != 0o1700 || a.Flags&(ashlar.HasACL|ashlar.HasDefaultACL) != 0 {
		t.Errorf("mode %o, flags %x, %v", a.Mode, a.Flags, err)
	}
}
