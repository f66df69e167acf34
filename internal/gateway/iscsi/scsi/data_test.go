package scsi

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// pattern is n blocks that differ from each other.
func pattern(n, block int, salt byte) []byte {
	b := make([]byte, n*block)
	for i := range b {
		b[i] = byte(i/block) + byte(i%251) + salt
	}
	return b
}

// SBC-3 §5.11 to §5.14, §5.42 to §5.45.
func TestEveryWriteIsReadByEveryRead(t *testing.T) {
	reads := []string{"08 00 00 07 02 00", cdb10(0x28, 0, 7, 2), "a8 00 00 00 00 07 00 00 00 02 00 00", cdb16(0x88, 0, 7, 2)}
	writes := []string{
		"0a 00 00 07 02 00", cdb10(0x2a, 0, 7, 2), "aa 00 00 00 00 07 00 00 00 02 00 00", cdb16(0x8a, 0, 7, 2),
		cdb10(0x2e, 0, 7, 2), "ae 02 00 00 00 07 00 00 00 02 00 00", cdb16(0x8e, 2, 7, 2),
	}
	for _, block := range []int{512, 4096} {
		f := setup(t, Config{}, uint32(block))
		n := f.nexus("a", 1)
		for i, w := range writes {
			data := pattern(2, block, byte(i))
			want(t, do(n, w, data...), "good")
			for _, r := range reads {
				if got := want(t, do(n, r), "good"); !bytes.Equal(got.In, data) || got.Transfer != uint64(len(data)) {
					t.Errorf("blocks of %d: %s after %s read something else", block, r, w)
				}
			}
		}
	}
}

// SBC-3 §5.11: a TRANSFER LENGTH of 0 is 256 blocks in the 6-byte commands and
// none in the others.
func TestTransferLengthZero(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	if r := want(t, do(n, "08 00 00 00 00 00"), "good"); len(r.In) != 256*512 {
		t.Errorf("READ(6) returned %d bytes", len(r.In))
	}
	if r := want(t, do(n, cdb10(0x28, 0, 0, 0)), "good"); len(r.In) != 0 {
		t.Errorf("READ(10) returned %d bytes", len(r.In))
	}
}

// SBC-3 §4.5: beyond the last block, with the first that is not there.
func TestBeyondTheEnd(t *testing.T) {
	f := setup(t, Config{Thin: true}, 512)
	n := f.nexus("a", 1)
	const last = testSize/512 - 1
	block := make([]byte, 1024)
	for _, cdb := range []string{
		cdb10(0x28, 0, last, 2), cdb10(0x2a, 0, last, 2), cdb10(0x2e, 0, last, 2), cdb10(0x2f, 0, last, 2),
		cdb10(0x34, 0, last, 2), cdb10(0x35, 0, last, 2), cdb10(0x41, 0, last, 2), cdb16(0x8b, 0, last, 2),
		cdb16(0x88, 0, 1<<63, 2), cdb16(0x93, 8, last, 2), cdb16(0x88, 0, ^uint64(0), 2),
	} {
		r := want(t, do(n, cdb, block...), "21/00")
		if at := binary.BigEndian.Uint32(r.Sense[3:]); r.Sense[0] == 0xf0 && at != last+1 {
			t.Errorf("%s: INFORMATION is %d", cdb, at)
		}
	}
}

// SBC-3 §4.17.1: there is no protection information to check.
func TestProtectionIsRefused(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	for _, op := range []byte{0x28, 0x2a, 0x2e, 0x2f, 0x41} {
		if r := want(t, do(n, cdb10(op, 0x20, 0, 1), make([]byte, 512)...), "24/00"); r.Sense[15] != 0xcf || r.Sense[17] != 1 {
			t.Errorf("%02x: the sense data points at %x", op, r.Sense[15:])
		}
	}
}

// SBC-3 §4.15, §5.43: FUA is on stable storage, and so is everything without a
// write cache; SYNCHRONIZE CACHE makes stable what was written before.
func TestWhatMustBeStableIs(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	syncs := func(cdb string, out ...byte) int64 {
		t.Helper()
		before := f.dev.Syncs.Load()
		want(t, do(n, cdb, out...), "good")
		return f.dev.Syncs.Load() - before
	}
	block := make([]byte, 512)
	for _, c := range []struct {
		cdb  string
		want int64
	}{
		{cdb10(0x2a, 0x00, 0, 1), 0}, {cdb10(0x2a, 0x10, 0, 1), 0}, {cdb10(0x2a, 0x08, 0, 1), 1}, {cdb16(0x8a, 0x18, 0, 1), 1},
		{cdb10(0x2e, 0x00, 0, 1), 1}, {cdb10(0x35, 0, 0, 0), 1}, {cdb16(0x91, 2, 0, 0), 1}, {"0a 00 00 00 01 00", 0},
	} {
		if got := syncs(c.cdb, block...); got != c.want {
			t.Errorf("%s made stable %d times, want %d", c.cdb, got, c.want)
		}
	}
	page := want(t, do(n, "1a 08 08 00 ff 00"), "good").In
	page[0], page[4], page[6] = 0, page[4]&0x3f, 0 // WCE = 0
	want(t, do(n, "15 10 00 00 18 00", page...), "good")
	if syncs(cdb10(0x2a, 0, 0, 1), block...) != 1 {
		t.Error("a write without a write cache was not stable")
	}
}

// SBC-3 §5.35: BYTCHK.
func TestVerifyCompares(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	data := pattern(4, 512, 0)
	want(t, do(n, cdb10(0x2a, 0, 8, 4), data...), "good")
	want(t, do(n, cdb10(0x2f, 0, 8, 4)), "good")
	want(t, do(n, cdb10(0x2f, 2, 8, 4), data...), "good")
	want(t, do(n, cdb10(0x2f, 4, 8, 4), data...), "24/00")
	data[700]++
	if r := want(t, do(n, cdb10(0x2f, 2, 8, 4), data...), "1d/00"); r.Sense[2] != 0x0e || binary.BigEndian.Uint32(r.Sense[3:]) != 700 {
		t.Errorf("the sense data is %x", r.Sense)
	}
	same := bytes.Repeat([]byte{9}, 512)
	want(t, do(n, cdb10(0x41, 0, 8, 4), same...), "good")
	want(t, do(n, cdb10(0x2f, 6, 8, 4), same...), "good")
	want(t, do(n, cdb10(0x2f, 6, 8, 5), same...), "1d/00")
}

// SBC-3 §5.2.
func TestCompareAndWrite(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	cdb := "89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00"
	old, next := make([]byte, 512), pattern(1, 512, 3)
	want(t, do(n, cdb, append(old, next...)...), "good")
	if r := want(t, do(n, cdb, append(old, old...)...), "1d/00"); binary.BigEndian.Uint32(r.Sense[3:]) != 0 {
		t.Errorf("the difference is said to be at %x", r.Sense[3:7])
	}
	if r := do(n, cdb10(0x28, 0, 5, 1)); !bytes.Equal(r.In, next) {
		t.Error("a comparison that failed changed the block")
	}
	want(t, do(n, cdb, next...), "24/00")
	want(t, do(n, strings.Replace(cdb, "01 00 00", "00 00 00", 1)), "good")
}

// Many initiators increment a counter in one block with COMPARE AND WRITE. No update is lost, even while others write
// to the same region.
func TestCompareAndWriteIsOneStep(t *testing.T) {
	f := setup(t, Config{}, 512)
	yields(f)
	const counters, each = 4, 200
	var wg sync.WaitGroup
	for i := range counters {
		n := f.nexus(string(rune('a'+i)), 1)
		wg.Go(func() {
			for done := 0; done < each; {
				old := do(n, cdb10(0x28, 0, 5, 1)).In
				next := bytes.Clone(old)
				binary.BigEndian.PutUint64(next, binary.BigEndian.Uint64(old)+1)
				if do(n, "89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00", append(old, next...)...).Status == Good {
					done++
				}
				do(n, cdb10(0x2a, 0, 6, 1), next...)
			}
		})
	}
	wg.Wait()
	n := f.nexus("z", 1)
	if got := binary.BigEndian.Uint64(do(n, cdb10(0x28, 0, 5, 1)).In); got != counters*each {
		t.Errorf("counted to %d, want %d", got, counters*each)
	}
}

// yields makes a device let others run in the middle of what a command does.
func yields(f *fixture) {
	f.dev.Before = func(context.Context, string) error { runtime.Gosched(); return nil }
}

// SBC-3 §5.2, §5.7: no write comes between reading and writing. Here they write
// what they read, while another writes; nothing of that may be lost.
func TestAtomicCommandsKeepWritesOut(t *testing.T) {
	for name, step := range map[string]func(*Nexus){
		"COMPARE AND WRITE": func(n *Nexus) {
			is := do(n, cdb10(0x28, 0, 5, 1)).In
			do(n, "89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00", append(is, is...)...)
		},
		"ORWRITE": func(n *Nexus) { do(n, cdb16(0x8b, 0, 5, 1), make([]byte, 512)...) },
	} {
		f := setup(t, Config{}, 512)
		yields(f)
		a, b := f.nexus("a", 1), f.nexus("b", 1)
		var done atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			for !done.Load() {
				step(a)
			}
		})
		for i := range 2000 {
			data := pattern(1, 512, byte(i))
			want(t, do(b, cdb10(0x2a, 0, 5, 1), data...), "good")
			if got := do(b, cdb10(0x28, 0, 5, 1)).In; !bytes.Equal(got, data) {
				t.Errorf("%s undid write %d", name, i)
				break
			}
		}
		done.Store(true)
		wg.Wait()
	}
}

// shared is a device behind several units.
type shared struct {
	*scsitest.Memory
	r Regions
}

func (s *shared) Regions() *Regions { return &s.r }

// Two logical units may be one device, and are one for this, whenever they got it.
func TestUnitsOfOneDeviceShareItsRegions(t *testing.T) {
	f := setup(t, Config{Removable: true}, 512)
	dev := &shared{Memory: f.dev}
	twin, err := NewUnit(t.Context(), Config{}, dev)
	if err == nil {
		err = f.unit.SetMedium(t.Context(), dev)
	}
	if err == nil {
		err = f.target.AddUnit(2, twin)
	}
	if err != nil {
		t.Fatal(err)
	}
	yields(f)
	const each = 200
	var wg sync.WaitGroup
	for lun := range uint16(2) {
		n := f.nexus(string(rune('a'+lun)), 1)
		readyAt(n, 2)
		wg.Go(func() {
			for done := 0; done < each; {
				old := do(n, cdb10(0x28, 0, 5, 1)).In
				next := bytes.Clone(old)
				next[int(lun)*4]++
				r := send(n, &Command{LUN: at(lun + 1), CDB: unhex("89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00"), Out: append(old, next...)})
				if r.Status == Good {
					done++
				}
			}
		})
	}
	wg.Wait()
	if got := do(f.nexus("z", 1), cdb10(0x28, 0, 5, 1)).In; got[0] != each || got[4] != each {
		t.Errorf("counted to %d and %d, want %d", got[0], got[4], each)
	}
}

// SBC-3 §5.7.
func TestOrWrite(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	want(t, do(n, cdb10(0x2a, 0, 0, 2), bytes.Repeat([]byte{0x0f, 0xa0}, 512)...), "good")
	want(t, do(n, cdb16(0x8b, 0, 0, 2), bytes.Repeat([]byte{0x30, 0x05}, 512)...), "good")
	if got := do(n, cdb10(0x28, 0, 0, 2)).In; !bytes.Equal(got, bytes.Repeat([]byte{0x3f, 0xa5}, 512)) {
		t.Errorf("read %x…", got[:4])
	}
}

// RFC 7143 §11.4.5.2: whole blocks that came are written; the transport reports
// what the command had more.
func TestFewerBytesThanBlocks(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	data := bytes.Repeat([]byte{7}, 1000)
	if r := want(t, do(n, cdb10(0x2a, 0, 0, 3), data...), "good"); r.Transfer != 3*512 {
		t.Errorf("Transfer is %d", r.Transfer)
	}
	if got := do(n, cdb10(0x28, 0, 0, 3)).In; !bytes.Equal(got[:512], data[:512]) || !bytes.Equal(got[512:], make([]byte, 1024)) {
		t.Error("other than the whole block was written")
	}
	r := send(n, &Command{LUN: lun1, CDB: unhex(cdb10(0x28, 0, 0, 3)), InMax: 600})
	if len(r.In) != 600 || r.Transfer != 3*512 {
		t.Errorf("read %d of %d bytes", len(r.In), r.Transfer)
	}
}

// changingCommands returns a valid instance of each command that changes the medium. The list
// follows SBC-3 and SPC-4, so that a wrong flag in the table of operations cannot shorten it.
// Each command changes block 0, which must contain old.
func changingCommands(u *Unit, old []byte) map[string]func(*Nexus) reply {
	command := func(cdb string, out []byte) func(*Nexus) reply {
		return func(n *Nexus) reply { return do(n, cdb, out...) }
	}
	ones, zeros, unmap := bytes.Repeat([]byte{0xff}, 512), make([]byte, 512), unmapList([2]uint64{0, 8})
	return map[string]func(*Nexus) reply{
		"WRITE(6)":              command("0a 00 00 00 01 00", ones),
		"WRITE(10)":             command(cdb10(0x2a, 0, 0, 1), ones),
		"WRITE(12)":             command("aa 00 00000000 00000001 00 00", ones),
		"WRITE(16)":             command(cdb16(0x8a, 0, 0, 1), ones),
		"WRITE AND VERIFY(10)":  command(cdb10(0x2e, 0, 0, 1), ones),
		"WRITE AND VERIFY(12)":  command("ae 00 00000000 00000001 00 00", ones),
		"WRITE AND VERIFY(16)":  command(cdb16(0x8e, 0, 0, 1), ones),
		"WRITE SAME(10)":        command(cdb10(0x41, 0, 0, 8), ones),
		"WRITE SAME(10), UNMAP": command(cdb10(0x41, 0x08, 0, 8), zeros),
		"WRITE SAME(16)":        command(cdb16(0x93, 0, 0, 8), ones),
		"WRITE SAME(16), UNMAP": command(cdb16(0x93, 0x08, 0, 8), zeros),
		"WRITE SAME(16), NDOB":  command(cdb16(0x93, 0x09, 0, 8), nil),
		"ORWRITE(16)":           command(cdb16(0x8b, 0, 0, 1), ones),
		"COMPARE AND WRITE":     command(cdb16(0x89, 0, 0, 1), slices.Concat(old, ones)),
		"UNMAP":                 command(unmapCDB(unmap), unmap),
		"EXTENDED COPY": func(n *Nexus) reply {
			return extendedCopy(n, copyList(1, []*Unit{u}, segmentOf{blocks: 1, source: 9}))
		},
	}
}

func TestReadOnlyUnitsNeverChange(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		code string
	}{
		"read-only":       {Config{Thin: true, ReadOnly: true}, "27/00"},
		"write-protected": {Config{Thin: true, Mode: ModeWriteProtect}, "27/02"},
		"writable":        {Config{Thin: true}, "good"}, // shows that each command does change data
	} {
		t.Run(name, func(t *testing.T) {
			f := setup(t, c.cfg, 512)
			n := f.nexus("a", 1)
			protected, old := c.code != "good", pattern(16, 512, 1)
			for command, run := range changingCommands(f.unit, old[:512]) {
				f.dev.Before = nil
				if err := f.dev.WriteAt(t.Context(), old, 0, false); err != nil {
					t.Fatal(err)
				}
				f.dev.Before = func(_ context.Context, op string) error {
					if protected && op != "read" && op != "sync" {
						t.Errorf("%s caused a %s on the device", command, op)
					}
					return nil
				}
				if r := run(n); r.String() != c.code {
					t.Errorf("%s ended with %v, want %s", command, r, c.code)
				}
				if same := bytes.Equal(want(t, do(n, cdb10(0x28, 0, 0, 16)), "good").In, old); same != protected {
					t.Errorf("wrong data after %s: unchanged is %v, want %v", command, same, protected)
				}
			}
			if protected { // a command is refused even if its length is zero
				for _, op := range unhex("0a 2a 2e 41 42 89 8a 8b 8e 93 aa ae") {
					if r := do(n, cdb16(op, 0, 0, 0), old[:512]...); r.String() != c.code {
						t.Errorf("the empty command %#x ended with %v, want %s", op, r, c.code)
					}
				}
			}
			if wp := want(t, do(n, "1a 00 3f 00 ff 00"), "good").In[2]&0x80 != 0; wp != protected {
				t.Errorf("MODE SENSE reports WP %v, want %v (SBC-3 §6.5.1)", wp, protected)
			}
		})
	}
}
