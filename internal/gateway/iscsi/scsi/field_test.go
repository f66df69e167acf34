package scsi

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// pointer is what sense data says of the field that was refused: "CDB 1.4" is its first byte
// and, where the bits of that are several fields, its highest bit (SPC-4 §4.5.2.4.2).
func pointer(r reply) string {
	if r.Status != CheckCondition || r.Sense[15]&0x80 == 0 {
		return r.String()
	}
	where := "list"
	if r.Sense[15]&0x40 != 0 {
		where = "CDB"
	}
	where += fmt.Sprintf(" %d", binary.BigEndian.Uint16(r.Sense[16:]))
	if r.Sense[15]&0x08 != 0 {
		where += fmt.Sprintf(".%d", r.Sense[15]&7)
	}
	return where
}

// Whoever reads a refusal is led to the first byte of the field that it is about, also
// where the transport sends every CDB in 16 bytes, as iSCSI does.
func TestRefusalsPointAtTheField(t *testing.T) {
	f := setup(t, Config{ID: 1, Thin: true, Activate: func(context.Context, uint16) error { return ashlar.NotExist }}, 512)
	f.dev.Resize(64 << 20)
	f.unit.Resized()
	large, err := NewUnit(t.Context(), Config{ID: 2}, scsitest.New(testSize, 4096))
	if err == nil {
		err = f.target.AddUnit(2, large)
	}
	if err != nil {
		t.Fatal(err)
	}
	n := f.nexus("a", 1)

	const much = transferMax/512 + 1
	length12 := func(op byte) string { return fmt.Sprintf("%02x 00 00 00 00 00 %08x 00 00", op, much) }
	// order is a parameter list of PERSISTENT RESERVE OUT, with the key 7 to begin with.
	order := func(newKey, flags byte) []byte {
		return append(make([]byte, 7), 7, 0, 0, 0, 0, 0, 0, 0, newKey, 0, 0, 0, 0, flags, 0, 0, 0)
	}
	move := append(order(8, 0), transportID(initiator("b", 1).Initiator)...)
	move[19], move[23] = 1, byte(len(move)-24)
	nowhere := append([]byte(nil), move...)
	nowhere[19] = 9
	ranges := make([][2]uint64, unmapRangesMax+1)
	whole := slices.Repeat([][2]uint64{{0, 64 << 20 / 512}}, 9)
	list := func(s string) []byte { return unhex(s) }
	copies := copyList(1, []*Unit{f.unit, f.unit}, segmentOf{0, 1, 1, 0, 1})
	long := copyList(1, []*Unit{f.unit, large}, segmentOf{0, 1, 0xffff, 0, 1})
	same, inline := copyList(1, nil), append([]byte(nil), copies...)
	same[3], inline[15] = 1, 1
	selects := func(n int) string { return fmt.Sprintf("15 10 00 00 %02x 00", n) }

	want(t, do(n, "5f 00 00 00 00 00 00 00 18 00", append(make([]byte, 15), 7, 0, 0, 0, 0, 0, 0, 0, 0)...), "good")
	for _, c := range []struct {
		what, cdb string
		list      []byte
		want      string
	}{
		{"NACA", "00 00 00 00 00 04", nil, "CDB 5.2"},
		{"service action", "5e 1f 00 00 00 00 00 00 ff 00", nil, "CDB 1.4"},

		{"RDPROTECT", cdb10(0x28, 0x20, 0, 1), nil, "CDB 1.7"},
		{"READ(10), length", cdb10(0x28, 0, 0, much), nil, "CDB 7"},
		{"READ(12), length", length12(0xa8), nil, "CDB 6"},
		{"READ(16), length", cdb16(0x88, 0, 0, much), nil, "CDB 10"},
		{"WRITE(10), length", cdb10(0x2a, 0, 0, much), nil, "CDB 7"},
		{"WRITE(12), length", length12(0xaa), nil, "CDB 6"},
		{"WRITE(16), length", cdb16(0x8a, 0, 0, much), nil, "CDB 10"},
		{"WRITE AND VERIFY(10), length", cdb10(0x2e, 0, 0, much), nil, "CDB 7"},
		{"WRITE AND VERIFY(12), length", length12(0xae), nil, "CDB 6"},
		{"WRITE AND VERIFY, BYTCHK", cdb10(0x2e, 4, 0, 1), nil, "CDB 1.2"},
		{"VERIFY(10), length", cdb10(0x2f, 2, 0, much), nil, "CDB 7"},
		{"VERIFY(16), length", cdb16(0x8f, 2, 0, much), nil, "CDB 10"},
		{"VERIFY, BYTCHK", cdb10(0x2f, 4, 0, 1), nil, "CDB 1.2"},
		{"ORWRITE, length", cdb16(0x8b, 0, 0, much), nil, "CDB 10"},
		{"COMPARE AND WRITE, length", cdb16(0x89, 0, 0, 1), make([]byte, 512), "CDB 13"},

		{"WRITE SAME(10), length", cdb10(0x41, 0, 0, sameMax+1), make([]byte, 512), "CDB 7"},
		{"WRITE SAME(16), length", cdb16(0x93, 0, 0, sameMax+1), make([]byte, 512), "CDB 10"},
		{"WRITE SAME, ANCHOR", cdb10(0x41, 0x10, 0, 1), make([]byte, 512), "CDB 1.4"},
		{"WRITE SAME, PBDATA", cdb10(0x41, 0x04, 0, 1), make([]byte, 512), "CDB 1.2"},
		{"WRITE SAME, LBDATA", cdb10(0x41, 0x02, 0, 1), make([]byte, 512), "CDB 1.1"},
		{"WRITE SAME(10), NDOB", cdb10(0x41, 0x01, 0, 1), nil, "CDB 1.0"},
		{"UNMAP, ANCHOR", cdb10(0x42, 1, 0, 24), unmapList([2]uint64{0, 8}), "CDB 1.0"},
		{"UNMAP, ranges", unmapCDB(unmapList(ranges...)), unmapList(ranges...), "list 2"},
		{"UNMAP, blocks", unmapCDB(unmapList(whole...)), unmapList(whole...), "list 144"},

		{"INQUIRY, page", "12 01 b7 00 ff 00", nil, "CDB 2"},
		{"INQUIRY, page without EVPD", "12 00 83 00 ff 00", nil, "CDB 2"},
		{"INQUIRY, CMDDT", "12 02 00 00 ff 00", nil, "CDB 1.1"},
		{"REPORT LUNS, SELECT REPORT", "a0 00 03 00 00 00 00 00 00 ff 00 00", nil, "CDB 2"},
		{"REPORT LUNS, length", "a0 00 00 00 00 00 00 00 00 08 00 00", nil, "CDB 6"},
		{"READ CAPACITY, address", "25 00 00 00 00 01 00 00 00 00", nil, "CDB 2"},
		{"LOG SENSE, SP", "4d 01 00 00 00 00 00 00 ff 00", nil, "CDB 1.0"},
		{"LOG SENSE, page", "4d 00 05 00 00 00 00 00 ff 00", nil, "CDB 2.5"},
		{"LOG SENSE, subpage", "4d 00 2f 01 00 00 00 00 ff 00", nil, "CDB 3"},
		{"operation codes, options", "a3 0c 04 00 00 00 00 00 00 ff 00 00", nil, "CDB 2.2"},
		{"operation codes, one with service actions", "a3 0c 01 5e 00 00 00 00 00 ff 00 00", nil, "CDB 2.2"},
		{"operation codes, one without", "a3 0c 02 28 00 00 00 00 00 ff 00 00", nil, "CDB 2.2"},
		{"task management functions, length", "a3 0d 00 00 00 00 00 00 00 02 00 00", nil, "CDB 6"},

		{"REPORT TARGET PORT GROUPS, format", "a3 4a 00 00 00 00 00 00 00 ff 00 00", nil, "CDB 1.7"},
		{"SET TARGET PORT GROUPS, state", "a4 0a 00 00 00 00 00 00 00 08 00 00", list("00000000 02000001"), "list 4"},
		{"SET TARGET PORT GROUPS, group", "a4 0a 00 00 00 00 00 00 00 0c 00 00", list("00000000 01000001 00000009"), "list 10"},

		{"MODE SENSE, page", "1a 00 05 00 ff 00", nil, "CDB 2.5"},
		{"MODE SENSE, subpage", "1a 00 08 01 ff 00", nil, "CDB 3"},
		{"MODE SELECT, PF", "15 00 00 00 04 00", make([]byte, 4), "CDB 1.4"},
		{"MODE SELECT, length of the block descriptor", selects(8), list("00000004 00000000"), "list 3"},
		{"MODE SELECT(10), likewise", "55 10 00 00 00 00 00 00 0c 00", list("0000000000000004 00000000"), "list 6"},
		{"MODE SELECT, number of blocks", selects(12), list("00000008 0000000100000200"), "list 4"},
		{"MODE SELECT, size of blocks", selects(12), list("00000008 0000000000001000"), "list 9"},
		{"MODE SELECT(10), size of blocks", "55 10 00 00 00 00 00 00 18 00", list("0000000001000010 00000000000000000000000000001000"), "list 20"},
		{"MODE SELECT, page", selects(6), list("00000000 0500"), "list 4"},
		{"MODE SELECT, subpage", selects(8), list("00000000 48010000"), "list 5"},
		{"MODE SELECT, length of a page", selects(8), list("00000000 0a020000"), "list 5"},
		{"MODE SELECT, length of a subpage", selects(10), list("00000000 4a0100020000"), "list 6"},
		{"MODE SELECT, TST", selects(16), list("00000000 0a0a00100040 0000 ffff 0000"), "list 6"},
		{"MODE SELECT, BUSY TIMEOUT PERIOD", selects(16), list("00000000 0a0a20100040 0000 fffe 0000"), "list 12"},

		{"RESERVE(6), 3RDPTY", "16 10 00 00 00 00", nil, "CDB 1.4"},
		{"RESERVE(10), LONGID", "56 02 00 00 00 00 00 00 00 00", nil, "CDB 1.1"},
		{"RELEASE(6), EXTENT", "17 01 00 00 00 00", nil, "CDB 1.0"},
		{"PERSISTENT RESERVE OUT, SCOPE", "5f 01 11 00 00 00 00 00 18 00", order(0, 0), "CDB 2.7"},
		{"PERSISTENT RESERVE OUT, TYPE", "5f 01 02 00 00 00 00 00 18 00", order(0, 0), "CDB 2.3"},
		{"REGISTER AND IGNORE, SPEC_I_PT", "5f 06 00 00 00 00 00 00 18 00", order(9, flagSpecified), "list 20"},
		{"PREEMPT, key", "5f 04 01 00 00 00 00 00 18 00", order(0, 0), "list 8"},
		{"REGISTER AND MOVE, service action", fmt.Sprintf("5f 07 00 00 00 00 00 00 %02x 00", len(move)), move, "CDB 1.4"},
		{"REGISTER AND MOVE, port", fmt.Sprintf("5f 07 00 00 00 00 00 00 %02x 00", len(nowhere)), nowhere, "list 18"},

		{"START STOP UNIT, LOEJ", "1b 00 00 00 02 00", nil, "CDB 4.1"},
		{"EXTENDED COPY, length of targets", fmt.Sprintf("83 00 00 00 00 00 00 00 00 00 %08x 00 00", len(same)), same, "list 2"},
		{"EXTENDED COPY, inline data", fmt.Sprintf("83 00 00 00 00 00 00 00 00 00 %08x 00 00", len(inline)), inline, "list 12"},
		{"EXTENDED COPY, blocks of a segment", fmt.Sprintf("83 00 00 00 00 00 00 00 00 00 %08x 00 00", len(long)), long, "list 90"},
		{"RECEIVE COPY STATUS, identifier", "84 00 05 00 00 00 00 00 00 00 00 00 00 ff 00 00", nil, "CDB 2"},
	} {
		cdb := append(unhex(c.cdb), make([]byte, 16)...)[:16]
		if got := pointer(send(n, &Command{LUN: lun1, CDB: cdb, Out: c.list, InMax: 1 << 20})); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}
