package scsi

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

func at(lun uint16) (l [8]byte) {
	copy(l[:], appendLUN(nil, lun))
	return l
}

func (f *fixture) add(lun uint16, cfg Config) *Unit {
	f.t.Helper()
	u, err := NewUnit(f.t.Context(), cfg, scsitest.New(testSize, 512))
	if err == nil {
		err = f.target.AddUnit(lun, u)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return u
}

func readyAt(n *Nexus, lun uint16) string {
	return send(n, &Command{LUN: at(lun), CDB: make([]byte, 6)}).String()
}

// luns is REPORT LUNS.
func luns(t *testing.T, n *Nexus) (out []uint16) {
	t.Helper()
	r := want(t, do(n, "a0 00 00 00 00 00 00 00 10 00 00 00"), "good")
	if int(binary.BigEndian.Uint32(r.In)) != len(r.In)-8 {
		t.Errorf("the list says it has %d bytes of %d", binary.BigEndian.Uint32(r.In), len(r.In))
	}
	for b := r.In[8:]; len(b) > 0; b = b[8:] {
		out = append(out, binary.BigEndian.Uint16(b)&lunMax)
	}
	return out
}

// SPC-4 §6.33, SAM-5 §6.2.3: who is there hears of units that come and go, once,
// and forgets it with REPORT LUNS.
func TestUnitsComeAndGo(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	f.add(300, Config{})
	if got := luns(t, n); !slices.Equal(got, []uint16{0, 1, 300}) {
		t.Errorf("the LUNs are %v", got)
	}
	if got := f.ready(n); got != "good" {
		t.Errorf("after REPORT LUNS: %s", got)
	}
	if a, b := readyAt(n, 300), readyAt(n, 300); a != "29/00" || b != "good" {
		t.Errorf("the new one says %s, %s", a, b)
	}
	if err := f.target.AddUnit(300, f.unit); ashlar.KindOf(err) != ashlar.Exist {
		t.Errorf("a second one at a LUN: %v", err)
	}
	if err := f.target.RemoveUnit(300); err != nil {
		t.Fatal(err)
	}
	if a, b := f.ready(n), f.ready(n); a != "3f/0e" || b != "good" {
		t.Errorf("after removal: %s, %s", a, b)
	}
	if got := readyAt(n, 300); got != "25/00" {
		t.Errorf("the removed one says %s", got)
	}
	if err := f.target.RemoveUnit(300); ashlar.KindOf(err) != ashlar.NotExist {
		t.Errorf("removing it again: %v", err)
	}
	if err := f.target.AddUnit(lunMax+1, f.unit); ashlar.KindOf(err) != ashlar.Invalid {
		t.Errorf("a LUN of 15 bits: %v", err)
	}
}

func TestNothingOfARemovedUnitGoesOn(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	g := hold(f, "write")
	r := start(n, write1(1, 0))
	<-g.begun
	if err := f.target.RemoveUnit(1); err != nil {
		t.Fatal(err)
	}
	want(t, r.wait(), "no response")
}

// SAM-5 §5.11.
func TestALUNThatIsNotThere(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	for _, lun := range [][8]byte{{0, 9}, {0x40, 9}, {0x7f, 0xff}, {1, 1}, {0x80, 1}, {0, 1, 1}} {
		ask := func(cdb string) reply { return send(n, &Command{LUN: lun, CDB: unhex(cdb), InMax: 255}) }
		if r := want(t, ask("12 00 00 00 ff 00"), "good"); r.In[0] != 0x7f {
			t.Errorf("%x: INQUIRY returned %x", lun, r.In)
		}
		if r := want(t, ask("03 00 00 00 ff 00"), "good"); r.In[12] != 0x25 {
			t.Errorf("%x: REQUEST SENSE returned %x", lun, r.In)
		}
		want(t, ask("a0 00 00 00 00 00 00 00 00 ff 00 00"), "good")
		want(t, ask("00 00 00 00 00 00"), "25/00")
		want(t, ask(cdb10(0x28, 0, 0, 1)), "25/00")
	}
	want(t, send(n, &Command{LUN: [8]byte{0x40, 1}, CDB: make([]byte, 6)}), "good") // flat space names the same one
}

// SPC-4 §6.33: a target always has a LUN 0 that answers REPORT LUNS.
func TestLUN0WithoutADisk(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	zero := func(cdb string) reply { return send(n, &Command{CDB: unhex(cdb), InMax: 255}) }
	want(t, zero("00 00 00 00 00 00"), "29/00")
	want(t, zero("00 00 00 00 00 00"), "good")
	if r := zero("12 00 00 00 ff 00"); r.In[0] != 0x0c {
		t.Errorf("INQUIRY returned %x", r.In[:8])
	}
	want(t, zero(cdb10(0x28, 0, 0, 1)), "20/00")
	want(t, zero("12 01 b0 00 ff 00"), "24/00")
	f.add(0, Config{})
	if r := zero("12 00 00 00 ff 00"); r.In[0] != 0 {
		t.Errorf("with a disk INQUIRY returned %x", r.In[:8])
	}
}

// SBC-3 §4.10: whoever is there is told of a new size, and finds it.
func TestResize(t *testing.T) {
	f := setup(t, Config{}, 512)
	n, other := f.nexus("a", 1), f.nexus("b", 1)
	f.dev.Resize(2 * testSize)
	for _, n := range []*Nexus{n, other} {
		if a, b := f.ready(n), f.ready(n); a != "2a/09" || b != "good" {
			t.Errorf("after growing: %s, %s", a, b)
		}
	}
	if r := do(n, "25 00 00 00 00 00 00 00 00 00"); binary.BigEndian.Uint32(r.In) != 2*testSize/512-1 {
		t.Errorf("READ CAPACITY(10) returned %x", r.In)
	}
	want(t, do(n, cdb10(0x28, 0, testSize/512, 1)), "good")
}

// SPC-4 §6.37, §5.16.
func TestPortGroups(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 2)
	f.target.SetGroups([]PortGroup{{ID: 1, Ports: []uint16{1}}, {ID: 7, Ports: []uint16{2, 3}}})
	f.unit.SetActive(1)
	want(t, do(n, "00 00 00 00 00 00"), "2a/06")
	const groups = "00830001" + "00020001" + "00000001" + "01830007" + "00020002" + "00000002" + "00000003"
	if r := do(n, "a3 0a 00 00 00 00 00 00 00 ff 00 00"); fmt.Sprintf("%x", r.In) != "0000001c"+groups {
		t.Errorf("REPORT TARGET PORT GROUPS returned %x", r.In)
	}
	if r := do(n, "a3 2a 00 00 00 00 00 00 00 ff 00 00"); fmt.Sprintf("%x", r.In) != "00000020"+"10000000"+groups {
		t.Errorf("with the extended header it returned %x", r.In)
	}
}

// SPC-4 §7.8.6: every path shows the same logical unit, and itself. A T10 designator,
// by which Linux would rather name it, is there if it was asked for.
func TestIdentityIsTheSameOnEveryPath(t *testing.T) {
	naa, t10 := "010300083123456789abcdef", fmt.Sprintf("0201000b%x", "ACME    old")
	identityIs(t, Config{ID: 0x0123456789abcdef, Vendor: "ACME", Serial: "s-1"}, naa)
	identityIs(t, Config{ID: 0x0123456789abcdef, Vendor: "ACME", VendorID: "old"}, naa, t10)
	given := []byte("\x60\x00\x00\x00\x00\x00\x00\x00\x0e\x00\x00\x00\x00\x01\x00\x01")
	identityIs(t, Config{ID: 0x0123456789abcdef, NAA: given}, fmt.Sprintf("01030010%x", given))
	identityIs(t, Config{Vendor: "IET", NAA: given, VendorID: "IET     00010001"}, // by-id/scsi-1IET_00010001
		fmt.Sprintf("01030010%x", given), fmt.Sprintf("02010010%x", "IET     00010001"))
}

func identityIs(t *testing.T, c Config, designators ...string) {
	t.Helper()
	f := setup(t, c, 512)
	page := func(n *Nexus) (unit, path []string) {
		r := want(t, do(n, "12 01 83 04 00 00"), "good")
		for b := r.In[4:]; len(b) > 0; b = b[4+int(b[3]):] {
			d := fmt.Sprintf("%x", b[:4+int(b[3])])
			if b[1]&0x30 == 0 {
				unit = append(unit, d)
			} else {
				path = append(path, d)
			}
		}
		return unit, path
	}
	unit1, path1 := page(f.nexus("a", 1))
	unit2, path2 := page(f.nexus("b", 2))
	if !slices.Equal(unit1, designators) {
		t.Errorf("the unit is %v", unit1)
	}
	if !slices.Equal(unit1, unit2) {
		t.Errorf("through port 2 the unit is %v", unit2)
	}
	if slices.Equal(path1, path2) || path2[0] != "5194000400000002" {
		t.Errorf("the ports are %v and %v", path1, path2)
	}
}

// SPC-4 §6.6, §7.8.
func TestInquiry(t *testing.T) {
	f := setup(t, Config{Vendor: "ACME", Product: "Disk", Revision: "12345", Removable: true, Rotation: 7200}, 4096)
	n := f.nexus("a", 1)
	b := want(t, do(n, "12 00 00 00 ff 00"), "good").In
	if len(b) != 96 || b[0] != 0 || b[1] != 0x80 || b[2] != 6 || int(b[4]) != len(b)-5 || !bytes.Equal(b[8:36], []byte("ACME    Disk            1234")) {
		t.Errorf("standard data: %x", b)
	}
	pages := want(t, do(n, "12 01 00 00 ff 00"), "good").In[4:]
	for p := range 256 {
		r := do(n, fmt.Sprintf("12 01 %02x 04 00 00", p))
		if !bytes.Contains(pages, []byte{byte(p)}) {
			want(t, r, "24/00")
			continue
		}
		if want(t, r, "good"); r.In[1] != byte(p) || int(binary.BigEndian.Uint16(r.In[2:])) != len(r.In)-4 {
			t.Errorf("page %02x: %x", p, r.In)
		}
	}
	if b := do(n, "12 01 b1 00 ff 00").In; binary.BigEndian.Uint16(b[4:]) != 7200 {
		t.Errorf("the medium turns %d times a minute", binary.BigEndian.Uint16(b[4:]))
	}
	if b := do(n, "12 01 b0 00 ff 00").In; binary.BigEndian.Uint32(b[8:]) != transferMax/4096 {
		t.Errorf("MAXIMUM TRANSFER LENGTH is %d", binary.BigEndian.Uint32(b[8:]))
	}
	want(t, do(n, "12 00 80 00 ff 00"), "24/00")
	want(t, do(n, "12 02 00 00 ff 00"), "24/00")
	if r := do(n, "12 00 00 00 05 00"); len(r.In) != 5 {
		t.Errorf("5 bytes were allocated, and %d returned", len(r.In))
	}
	if err := f.unit.SetConfig(Config{Vendor: "OTHER", Removable: true}, true); err != nil {
		t.Fatal(err)
	}
	want(t, do(n, "00 00 00 00 00 00"), "3f/03")
	if b := do(n, "12 00 00 00 ff 00").In; string(b[8:13]) != "OTHER" {
		t.Errorf("after a change: %s", b[8:36])
	}
}

// SBC-3 §5.15, §5.16.
func TestReadCapacity(t *testing.T) {
	f := setup(t, Config{Thin: true, Physical: 3, Aligned: 7}, 512)
	n := f.nexus("a", 1)
	if r := do(n, "25 00 00 00 00 00 00 00 00 00"); fmt.Sprintf("%x", r.In) != "00003fff"+"00000200" {
		t.Errorf("READ CAPACITY(10) returned %x", r.In)
	}
	if r := do(n, cdb16(0x9e, 0x10, 0, 255)); fmt.Sprintf("%x", r.In) != "0000000000003fff"+"00000200"+"0003c007"+strings.Repeat("00", 16) {
		t.Errorf("READ CAPACITY(16) returned %x", r.In)
	}
	want(t, do(n, "25 00 00 00 00 01 00 00 00 00"), "24/00")
	if f.dev.Resize(0); f.ready(n) != "2a/09" {
		t.Error("no unit attention")
	}
	want(t, do(n, cdb10(0x28, 0, 0, 1)), "21/00")
}

// vast is a device of 3 TiB, of which only the beginning is there.
type vast struct{ *scsitest.Memory }

func (vast) Size() uint64 { return 3 << 40 }

// SBC-3 §5.15: READ CAPACITY(10) says when (16) has to be asked.
func TestReadCapacityOfMoreThan2TiB(t *testing.T) {
	f := setup(t, Config{}, 512)
	u, err := NewUnit(t.Context(), Config{}, vast{f.dev})
	if err == nil {
		err = f.target.AddUnit(2, u)
	}
	if err != nil {
		t.Fatal(err)
	}
	n := f.nexus("a", 1)
	readyAt(n, 2)
	for cdb, size := range map[string]string{
		"25 00 00 00 00 00 00 00 00 00": "ffffffff" + "00000200",
		cdb16(0x9e, 0x10, 0, 12):        "000000017fffffff" + "00000200",
	} {
		if r := send(n, &Command{LUN: at(2), CDB: unhex(cdb), InMax: 32}); fmt.Sprintf("%x", r.In) != size {
			t.Errorf("%s returned %x", cdb, r.In)
		}
	}
}

// SPC-4 §6.35: what is listed is there, one by one, and nothing else.
func TestSupportedOperations(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	all := do(n, "a3 0c 00 00 00 00 00 00 40 00 00 00").In
	listed := map[string]bool{}
	for b := all[4:]; len(b) > 0; b = b[8:] {
		option := 1
		if b[5]&1 != 0 {
			option = 2
		}
		one := do(n, fmt.Sprintf("a3 0c 8%d %02x %02x %02x 00 00 40 00 00 00", option, b[0], b[2], b[3])).In
		if one[1] != 0x83 || one[3] != b[7] || one[4] != b[0] || len(one) != 4+int(b[7])+12 {
			t.Errorf("%02x/%02x: %x", b[0], b[3], one)
		}
		listed[fmt.Sprintf("%02x", b[0])] = true
	}
	if listed["42"] || listed["1e"] || !listed["88"] {
		t.Errorf("a thick unit that stays lists %v", listed)
	}
	for code := range 256 {
		r := do(n, fmt.Sprintf("a3 0c 03 %02x 00 00 00 00 40 00 00 00", code))
		if !listed[fmt.Sprintf("%02x", code)] && r.In[1] != 1 {
			t.Errorf("%02x is not listed, and there: %x", code, r.In)
		}
		if !listed[fmt.Sprintf("%02x", code)] {
			how := "20/00"
			if code == 0xa4 { // known, but for units whose access states can be set
				how = "24/00"
			}
			want(t, do(n, fmt.Sprintf("%02x", code)+strings.Repeat("00", 15)), how)
		}
	}
	if r := do(n, "a3 0d 00 00 00 00 00 00 00 ff 00 00"); fmt.Sprintf("%x", r.In) != "d9030000" {
		t.Errorf("the functions are %x", r.In)
	}
}
