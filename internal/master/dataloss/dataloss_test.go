package dataloss

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestLostBytesAgreeWithTheLayout(t *testing.T) {
	const chunk = ashlar.ChunkSizeMin
	fates := map[ashlar.PGID]fate{1: lost, 3: outdated, 4: lost}
	rng := rand.New(rand.NewPCG(1, 1))
	for _, unit := range []uint32{chunk, chunk / 4} {
		l := &ashlar.Layout{ChunkSize: chunk, Segments: []ashlar.Segment{
			{StripeUnit: chunk, Groups: []ashlar.PGID{1}}, {First: 1, StripeUnit: unit, Groups: []ashlar.PGID{2, 3, 4}},
		}}
		for range 200 {
			size := rng.Uint64N(12 * chunk)
			var want [outdated + 1]uint64
			for off := uint64(0); off < size; {
				e, err := l.Locate(off, size-off)
				if err != nil {
					t.Fatal(err)
				}
				want[fates[e.Group]] += uint64(e.Len)
				off += uint64(e.Len)
			}
			if got := bytesByFate(l, size, fates); got != want {
				t.Fatalf("%d bytes in units of %d: got %v, want %v", size, unit, got, want)
			}
		}
	}
}

func TestAGroupIsForgottenOnlyWithItsLoss(t *testing.T) {
	tx := &metatest.Mem{}
	for id := range uint32(2) {
		key.StoreMark(tx, key.LostGroup(ashlar.PGID(id+7)))
		(&Record{Loss: report.Loss{ID: id + 1, Groups: []report.LostGroup{{ID: ashlar.PGID(id + 7)}}}, Stage: Done}).store(tx)
	}
	if groups, err := ForgottenGroups(tx); err != nil || len(groups) > 0 {
		t.Fatalf("before Forget: %v, %v", groups, err)
	}
	if _, _, err := Forget(tx, 2); err != nil {
		t.Fatal(err)
	}
	if groups, err := ForgottenGroups(tx); err != nil || len(groups) != 1 || groups[0] != 8 {
		t.Errorf("after Forget: %v, %v", groups, err)
	}
}

func TestALongListIsStoredOnceAndReadAndDeletedInPages(t *testing.T) {
	const files = 2*forgetMax + 5
	tx := &metatest.Mem{}
	(&Record{Loss: report.Loss{ID: 1}}).store(tx)
	unnamed, named := &wire.AffectedPage{Next: []byte{1}}, &wire.AffectedPage{}
	for i := range ashlar.Inode(files) {
		unnamed.Files = append(unnamed.Files, report.AffectedFile{Inode: i, FileName: report.FileName{Type: report.NameNone}})
		named.Files = append(named.Files, report.AffectedFile{Inode: i, FileName: report.FileName{Type: report.NameImage, Image: fmt.Sprint(i)}})
	}
	for _, step := range []struct {
		cursor []byte
		page   *wire.AffectedPage
	}{{nil, unnamed}, {[]byte{1}, named}, {nil, unnamed}} { // the last is a late duplicate
		if r, err := AddPage(tx, 1, step.cursor, step.page); err != nil || r.Files != files {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	read := 0
	for page := (&wire.AffectedPage{Next: []byte{0}}); page.Next != nil; {
		var err error
		if page, err = Files(tx, 1, page.Next); err != nil || len(page.Files) > listMax {
			t.Fatalf("%d files, %v", len(page.Files), err)
		}
		for _, f := range page.Files {
			if f != named.Files[read] {
				t.Fatalf("entry %d is %+v", read, f)
			}
			read++
		}
	}
	if read != files {
		t.Fatalf("read %d of %d files", read, files)
	}
	for call := 1; call <= 3; call++ {
		if _, deleted, err := Forget(tx, 1); err != nil || deleted != (call == 3) {
			t.Fatalf("call %d: deleted %v, %v", call, deleted, err)
		}
	}
	lo, hi := key.Range(0, key.KindLostFile)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		t.Errorf("%s is left", key.String(k))
		return false
	})
}
