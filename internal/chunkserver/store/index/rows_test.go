package index

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// extentRow is an extent with a fixed end.
type extentRow struct{ extent.Extent }

func (e *extentRow) append(b []byte) []byte { return e.Append(b) }
func (e *extentRow) read(r *coding.Reader)  { e.Extent = extent.Read(r, 1<<20) }

func FuzzDecodedRowsEncodeToTheSameRows(f *testing.F) {
	v := extent.Version{Epoch: 1, Nonce: 2, Op: 3}
	samples := []row{
		&Root{JournalSize: 1, OpenSegments: []uint64{2}, Incomplete: "x"},
		&Group{ID: 1, Floor: v},
		&Layer{Record: Record{Parent: 1, Attributes: "a"}, Parts: []Part{{Serial: 1}, {Serial: 2}}, Target: 1},
		&Counts{Extents: 1},
		&Segment{End: 1},
		&ranges{{Start: 0, End: 4096}},
		&changeRow{{Chunks{1, 2, 3}, v}, {Chunks{1, 3, 4}, v}},
		&commit{number: 1, archive: archiveState{cursor: "g"}},
		&extentRow{extent.Extent{End: 1 << 20, Version: v, Segment: 1, Ref: extent.Ref{Blocks: 256}}},
		&extentRow{extent.Extent{Start: 1<<20 - 4096, End: 1 << 20, Kind: extent.Cold, Stripe: "s", Sums: make([]byte, extent.SumSize)}},
	}
	for i, sample := range samples {
		f.Add(uint8(i), sample.append(nil))
	}
	f.Fuzz(func(t *testing.T, kind uint8, value []byte) {
		decodeSection(value)
		empty := func() row {
			return reflect.New(reflect.TypeOf(samples[int(kind)%len(samples)]).Elem()).Interface().(row)
		}
		first, second := empty(), empty()
		if decode(nil, value, first) != nil {
			return
		}
		if err := decode(nil, first.append(nil), second); err != nil || !reflect.DeepEqual(first, second) {
			t.Fatalf("%+v became %+v: %v", first, second, err)
		}
	})
}

func TestAnotherFormatVersionIsNamed(t *testing.T) {
	mem := vfs.NewMem()
	c := Config{Engine: sortedtest.Engine{}, Places: [2]Place{{FS: mem, Dir: "/0"}, {FS: mem, Dir: "/1"}}, Archive: Place{FS: mem, Dir: "/archive"}, Random: rand.Uint64}
	x, err := Create(c)
	if err == nil {
		err = x.rows.apply(x.rows.next(), []sorted.Op{{Key: []byte{tableRoot}, Value: []byte{FormatVersion + 1}}})
		x.Close()
	}
	if err == nil {
		_, err = Open(c)
	}
	if !errors.Is(err, ashlar.Version) {
		t.Errorf("Open returned %v", err)
	}
}
