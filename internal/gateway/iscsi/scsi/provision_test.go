package scsi

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// unmapList is the parameter list of UNMAP for ranges of LBA and length.
func unmapList(ranges ...[2]uint64) []byte {
	be := binary.BigEndian
	b := be.AppendUint16(nil, uint16(6+16*len(ranges)))
	b = append(be.AppendUint16(b, uint16(16*len(ranges))), 0, 0, 0, 0)
	for _, r := range ranges {
		b = append(be.AppendUint32(be.AppendUint64(b, r[0]), uint32(r[1])), 0, 0, 0, 0)
	}
	return b
}

func unmapCDB(list []byte) string { return cdb10(0x42, 0, 0, uint16(len(list))) }

// mapped returns GET LBA STATUS as text: LBA+blocks, and a minus if deallocated.
func mapped(t *testing.T, n *Nexus, lba uint64) string {
	t.Helper()
	r := want(t, do(n, strings.Replace(cdb16(0x9e, 0x12, lba, 4096), " ", "", -1)), "good")
	be := binary.BigEndian
	if int(be.Uint32(r.In)) != len(r.In)-4 {
		t.Errorf("PARAMETER DATA LENGTH is %d of %d bytes", be.Uint32(r.In), len(r.In))
	}
	var out []string
	for b := r.In[8:]; len(b) > 0; b = b[16:] {
		s := fmt.Sprintf("%d+%d", be.Uint64(b), be.Uint32(b[8:]))
		if b[12] != 0 {
			s = "-" + s
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

// SBC-3 §4.7, §5.4, §5.34.
func TestUnmapFreesSpace(t *testing.T) {
	f := setup(t, Config{Thin: true}, 512)
	n := f.nexus("a", 1)
	if got := mapped(t, n, 0); got != "-0+16384" {
		t.Errorf("a new unit has %s", got)
	}
	want(t, do(n, cdb10(0x2a, 0, 0, 64), bytes.Repeat([]byte{1}, 64*512)...), "good")
	list := unmapList([2]uint64{8, 16}, [2]uint64{40, 8})
	want(t, do(n, unmapCDB(list), list...), "good")
	if got := mapped(t, n, 0); got != "0+8 -8+16 24+16 -40+8 48+16 -64+16320" {
		t.Errorf("after UNMAP: %s", got)
	}
	if got := mapped(t, n, 12); got != "-12+12 24+16 -40+8 48+16 -64+16320" {
		t.Errorf("from LBA 12: %s", got)
	}
	if got := do(n, cdb10(0x28, 0, 8, 16)).In; !bytes.Equal(got, make([]byte, 16*512)) {
		t.Error("unmapped blocks are not zeros, though LBPRZ = 1")
	}
	want(t, do(n, cdb16(0x9e, 0x12, testSize/512, 64)), "21/00")
}

// Initiators name blocks one by one, and in any order.
func TestUnmapJoinsRangesThatTouch(t *testing.T) {
	f := setup(t, Config{Thin: true}, 512)
	n := f.nexus("a", 1)
	page := do(n, "1a 08 08 00 ff 00").In
	page[0], page[4], page[6] = 0, page[4]&0x3f, 0 // WCE = 0
	want(t, do(n, "15 10 00 00 18 00", page...), "good")
	want(t, do(n, cdb10(0x2a, 0, 0, 320), bytes.Repeat([]byte{1}, 320*512)...), "good")
	ranges := [][2]uint64{{304, 8}, {300, 8}, {290, 0}} // these overlap, and nothing does not join
	for i := range uint64(250) {
		ranges = append(ranges, [2]uint64{8 + i*7%250, 1})
	}
	var zeros int
	f.dev.Before = func(_ context.Context, op string) error {
		if op == "zero" {
			zeros++
		}
		return nil
	}
	synced := f.dev.Syncs.Load()
	list := unmapList(ranges...)
	want(t, do(n, unmapCDB(list), list...), "good")
	if synced = f.dev.Syncs.Load() - synced; zeros != 2 || synced != 1 {
		t.Errorf("%d ranges of zeros were written and synced %d times, want 2 and once", zeros, synced)
	}
	if got := mapped(t, n, 0); got != "0+8 -8+248 256+48 -304+8 312+8 -320+16064" {
		t.Errorf("after UNMAP: %s", got)
	}
	blank := bytes.Repeat([]byte{1}, 320*512)
	clear(blank[8*512 : 258*512])
	clear(blank[300*512 : 312*512])
	if got := do(n, cdb10(0x28, 0, 0, 320)).In; !bytes.Equal(got, blank) {
		t.Error("other blocks are zeros")
	}
}

// If the image moves before the last range is done, another gateway does them all again.
func TestNobodyWritesBetweenTheRangesOfAnUnmap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := setup(t, Config{Thin: true}, 512)
		n, other := f.nexus("a", 1), f.nexus("b", 2)
		var order []string
		done := make(chan reply, 1)
		f.dev.Before = func(_ context.Context, op string) error {
			if order = append(order, op); len(order) == 2 {
				go func() { done <- do(other, cdb10(0x2a, 0, 0, 8), bytes.Repeat([]byte{1}, 8*512)...) }()
				synctest.Wait()
			}
			return nil
		}
		list := unmapList([2]uint64{0, 8}, [2]uint64{16, 8}, [2]uint64{32, 8})
		want(t, do(n, unmapCDB(list), list...), "good")
		want(t, <-done, "good")
		if got := strings.Join(order, " "); got != "zero zero zero write" {
			t.Errorf("the device was asked for %s", got)
		}
	})
}

// SBC-3 §5.34: nothing is unmapped unless all of it can be.
func TestUnmapIsAllOrNothing(t *testing.T) {
	f := setup(t, Config{Thin: true}, 512)
	n := f.nexus("a", 1)
	want(t, do(n, cdb10(0x2a, 0, 0, 8), bytes.Repeat([]byte{1}, 8*512)...), "good")
	many := make([][2]uint64, unmapRangesMax+1)
	for _, c := range []struct {
		list []byte
		how  string
	}{
		{unmapList([2]uint64{0, 8}, [2]uint64{testSize / 512, 1}), "21/00"},
		{unmapList(many...), "26/00"},
		{unmapList([2]uint64{0, 8})[:6], "1a/00"},
	} {
		want(t, do(n, unmapCDB(c.list), c.list...), c.how)
	}
	list := unmapList([2]uint64{0, 8})
	want(t, do(n, unmapCDB(list), list[:8]...), "1a/00") // fewer bytes than it says
	want(t, do(n, cdb10(0x42, 1, 0, uint16(len(list))), list...), "24/00")
	if got := mapped(t, n, 0); got != "0+8 -8+16376" {
		t.Errorf("after refusals: %s", got)
	}
	want(t, do(n, cdb10(0x42, 0, 0, 0)), "good")
}

// SBC-3 §5.48, §5.49.
func TestWriteSame(t *testing.T) {
	f := setup(t, Config{Thin: true}, 512)
	n := f.nexus("a", 1)
	block := pattern(1, 512, 5)
	want(t, do(n, cdb10(0x41, 0, 8, 32), block...), "good")
	if got := do(n, cdb10(0x28, 0, 7, 34)).In; !bytes.Equal(got[512:33*512], bytes.Repeat(block, 32)) || got[0] != 0 || got[33*512] != 0 {
		t.Error("WRITE SAME(10) wrote something else")
	}
	want(t, do(n, cdb16(0x93, 8, 8, 8), make([]byte, 512)...), "good")
	if got := mapped(t, n, 8); got != "-8+8 16+24 -40+16344" {
		t.Errorf("after WRITE SAME with UNMAP: %s", got)
	}
	want(t, do(n, cdb16(0x93, 1, 16, 8)), "good") // NDOB
	if got := do(n, cdb10(0x28, 0, 16, 8)).In; !bytes.Equal(got, make([]byte, 8*512)) {
		t.Error("NDOB did not write zeros")
	}
	if got := mapped(t, n, 16); got != "16+24 -40+16344" {
		t.Errorf("zeros without UNMAP freed space: %s", got)
	}
	want(t, do(n, cdb16(0x93, 0, testSize/512-4, 0), block...), "good") // to the end
	if got := do(n, cdb10(0x28, 0, testSize/512-4, 4)).In; !bytes.Equal(got, bytes.Repeat(block, 4)) {
		t.Error("0 blocks did not reach to the end")
	}
	for cdb, out := range map[string]int{
		cdb10(0x41, 0x10, 0, 1): 512, cdb10(0x41, 1, 0, 1): 512, cdb16(0x93, 4, 0, 1): 512, cdb16(0x93, 0, 0, 1): 1024, cdb10(0x41, 0, 0, 1): 100,
	} {
		want(t, do(n, cdb, make([]byte, out)...), "24/00")
	}
}

// SBC-3 §4.7.2: a fully provisioned unit unmaps nothing, and says so.
func TestThickUnitsDoNotUnmap(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	list := unmapList([2]uint64{0, 8})
	want(t, do(n, unmapCDB(list), list...), "20/00")
	want(t, do(n, cdb10(0x41, 8, 0, 1), make([]byte, 512)...), "24/00")
	if r := do(n, cdb16(0x9e, 0x10, 0, 32)); r.In[14]&0x80 != 0 {
		t.Error("READ CAPACITY(16) says LBPME")
	}
	if r := do(n, "12 01 b2 00 ff 00"); r.In[5] != 0 || r.In[6] != 0 {
		t.Errorf("the provisioning page is %x", r.In)
	}
	if got := mapped(t, n, 0); got != "0+16384" {
		t.Errorf("it has %s", got)
	}
}
