package history

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// begin is where periods of all rings begin.
const begin = 1_800_000_000

var cluster = ashlar.ClusterID{1}

func opened(t testing.TB, fsys vfs.FS) *File {
	t.Helper()
	h, err := Open(fsys, "/history", cluster)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

// run notes a value for some seconds, as a node does.
func run(t testing.TB, h *File, from, seconds int64, v float64) {
	t.Helper()
	for at := from; at < from+seconds; at += 5 {
		if err := h.Add(time.Unix(at, 0), 5*time.Second, [Columns]float64{v}); err != nil {
			t.Fatal(err)
		}
	}
}

// want compares a span with values, of which -1 is a gap.
func want(t *testing.T, h *File, from, step int64, values ...float64) {
	t.Helper()
	records, err := h.Read(Span{from, step, int64(len(values))})
	if err != nil {
		t.Fatal(err)
	}
	for i, v := range values {
		got := -1.0
		if len(records) > 0 && records[0].Start == from+int64(i)*step {
			got, records = records[0].Means[0], records[1:]
		}
		if !(math.Abs(got-v) < 1e-3) {
			t.Errorf("period %d of %d s has %v, want %v", i, step, got, v)
		}
	}
}

func TestEveryRingHasMeansAcrossARestart(t *testing.T) {
	mem := vfs.NewMem()
	run(t, opened(t, mem), begin, 450, 2)
	h := opened(t, mem)
	run(t, h, begin+450, 150, 10)
	want(t, h, begin+430, 10, 2, 2, 10)
	want(t, h, begin+420, 60, 6, 10, 10, -1)
	want(t, h, begin-300, 300, -1, 2, 6, -1)
	want(t, h, begin, 1800, 4, -1)
}

func TestARingGoesRound(t *testing.T) {
	h := opened(t, vfs.NewMem())
	const seam = begin / (3 * day) * (3 * day)
	run(t, h, seam-20, 40, 1)
	want(t, h, seam-20, 10, 1, 1, 1, 1)
	run(t, h, seam+3*day-10, 20, 5)
	want(t, h, seam-20, 10, 1, -1, -1, 1)
	want(t, h, seam+3*day-20, 10, -1, 5, 5, -1)
	want(t, h, seam-300, 300, 1, 1)
	run(t, h, 730*day-10, 20, 1)
	if size, _ := h.f.Size(); size != 10_014_848 {
		t.Errorf("the file has %d bytes", size)
	}
}

func TestAWrongClockSpoilsNoMoreThanItLasts(t *testing.T) {
	h := opened(t, vfs.NewMem())
	run(t, h, begin, 40, 1)
	run(t, h, begin+3000*day+10, 10, 100) // to the same slot
	run(t, h, -100, 200, 100)
	run(t, h, begin+30, 20, 1) // it is set back
	want(t, h, begin, 10, 1, -1, 1, 1, 1, -1)
	if r, _ := h.Read(Span{begin + 30, 10, 1}); r[0].Covered != 10 {
		t.Errorf("%v s of 10 are covered", r[0].Covered)
	}
}

func TestARecordThatWasTornIsAGap(t *testing.T) {
	mem := vfs.NewMem()
	h := opened(t, mem)
	run(t, h, begin, 30, 1)
	old, next := Record{begin + 10, 5, [Columns]float64{1}}, Record{begin + 10, 10, [Columns]float64{3}}
	for n := 12; n < RecordSize; n++ { // before that they are equal
		h.f.WriteAt(append(next.Append(nil)[:n], old.Append(nil)[n:]...), rings[0].offset(begin+10))
		want(t, opened(t, mem), begin, 10, 1, -1, 1)
	}
	run(t, h, begin+10, 5, 7)
	want(t, h, begin, 10, 1, 7, 1)
}

func TestOnlyTheFileOfALaterReleaseIsRefused(t *testing.T) {
	magic := header.Magic([]byte("ASHLHIST"))
	for _, head := range [][]byte{[]byte("damage"), header.Header{Magic: magic, Version: 1, Cluster: ashlar.ClusterID{2}}.Encode()} {
		mem := vfs.NewMem()
		h := opened(t, mem)
		run(t, h, begin, 10, 1)
		h.f.WriteAt(head, 0)
		want(t, opened(t, mem), begin, 10, -1)
	}
	mem := vfs.NewMem()
	opened(t, mem).f.WriteAt(header.Header{Magic: magic, Version: 2, Cluster: cluster}.Encode(), 0)
	if _, err := Open(mem, "/history", cluster); !errors.Is(err, ashlar.Version) {
		t.Error(err)
	}
}

func TestAFileIsReadAsItsDocumentSays(t *testing.T) {
	h := opened(t, vfs.NewMem())
	b := make([]byte, 124)
	copy(b, "\x00\xd2\x49\x6b\x00\x00\x00\x00"+"\x00\x00\x20\x41"+"\x00\x00\xc0\x3f")
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	for _, g := range []ring{{10, 1, 25920}, {300, 25921, 17280}, {1800, 43201, 35040}} {
		h.f.WriteAt(b, 128*(g.first+begin/g.step%g.slots))
		want(t, h, begin, g.step, 1.5)
	}
}

func TestLastChoosesARingThatGoesSoFarBack(t *testing.T) {
	now := time.Unix(begin+1234, 0)
	for d := time.Second; d < 2*Kept; d += d / 3 {
		for _, periods := range []int{0, 30, 300, 1 << 20} {
			s := Last(now, d, periods)
			g, err := s.ring()
			back := int64(min(d, Kept).Seconds())
			if last, _ := s.Index(now.Unix()); err != nil || g.step*g.slots < back || s.From > now.Unix()-back || last != int(s.Count)-1 || int(s.Count) > periods+2 {
				t.Fatalf("%v in %d periods: %+v of %+v, %v", d, periods, s, g, err)
			}
		}
	}
}

func FuzzFile(f *testing.F) {
	for _, v := range []float64{1, -1, math.NaN(), math.Inf(1)} {
		f.Add((&Record{0, 10, [Columns]float64{v}}).Append(nil), int64(0), int64(10), int64(3))
		f.Add((&Record{math.MinInt64, v, [Columns]float64{}}).Append(nil), int64(0), int64(1800_000), int64(PeriodsMax))
	}
	f.Add([]byte("short"), int64(math.MaxInt64), int64(0), int64(-1))
	f.Fuzz(func(t *testing.T, b []byte, from, step, count int64) {
		if b = bytes.Clone(b); len(b) >= RecordSize {
			binary.LittleEndian.PutUint32(b[RecordSize-4:], crc32.Checksum(b[:RecordSize-4], castagnoli))
		}
		if r, ok := Decode(b); ok && !bytes.Equal(r.Append(nil), b) {
			t.Fatalf("%+v is written otherwise", r)
		}
		h, s := opened(t, vfs.NewMem()), Span{from, step, count}
		h.f.WriteAt(b, RecordSize)
		records, err := h.Read(s)
		if err != nil && !errors.Is(err, ashlar.Invalid) {
			t.Fatal(err)
		}
		for _, r := range records {
			if _, within := s.Index(r.Start); !within || !(r.Means[0] >= 0) || math.IsInf(r.Means[0], 0) {
				t.Fatalf("%+v in %+v", r, s)
			}
		}
	})
}
