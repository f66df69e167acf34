package namespace

import (
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stackFixture is a file with the frozen layers 1 and 2, the top layer 4, and the snapshots 3 and 5.
type stackFixture struct {
	*testing.T
	ns *Op
}

func testLayer(n uint64) ashlar.LayerID {
	return ashlar.InPartition[ashlar.LayerID](key.VolumePartition, n)
}

func newStackFixture(t *testing.T) *stackFixture {
	f := &stackFixture{t, &Op{Tx: new(metatest.Mem)}}
	f.snapshot(1, 2, 7)
	f.snapshot(2, 4, 7, 8)
	return f
}

func (f *stackFixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *stackFixture) snapshot(layer, top uint64, groups ...ashlar.PGID) {
	i := &Inode{Object: wire.Object{Layer: testLayer(layer), Layout: ashlar.Layout{Segments: []ashlar.Segment{{Groups: groups}}}}}
	f.check(f.ns.stack(i, []ashlar.LayerID{testLayer(top), testLayer(top + 1)}, 0))
}

func (f *stackFixture) wantMerges(n int) []Merging {
	f.Helper()
	list, _, err := Merges(f.ns.Tx, 0, 10)
	if err != nil || len(list) != n {
		f.Fatalf("merges %+v, %v; want %d", list, err, n)
	}
	return list
}

func (f *stackFixture) begin(m *Merging, method MergeMethod) bool {
	ok, err := BeginMerge(f.ns.Tx, m, method)
	f.check(err)
	return ok
}

func TestAMergeThatIsStoredAsAMarkCompletesUpwards(t *testing.T) {
	f := newStackFixture(t)
	f.check(f.ns.drop(testLayer(3), nil))
	key.StoreMark(f.ns.Tx, key.Merge(testLayer(1)))
	m := f.wantMerges(1)[0]
	if m.Method != MergeUp {
		t.Fatalf("the merge is %+v", m)
	}
	f.check(MergeDone(f.ns.Tx, &m, func(ashlar.PGID) bool { return false }))
	if l, _, err := f.ns.layer(testLayer(2)); l.Parent != 0 || err != nil {
		t.Errorf("after the merge, the child is %+v, %v", l, err)
	}
	f.wantMerges(0)
}

// I-15
func TestAnUpwardMergeIsPossibleFromItsStartOn(t *testing.T) {
	f := newStackFixture(t)
	want := func(when string, want bool) {
		if got, err := MayHaveMergedUp(f.ns.Tx, testLayer(1), testLayer(2)); got != want || err != nil {
			t.Errorf("%s: got %v, %v", when, got, err)
		}
	}
	want("with two children", false)
	f.check(f.ns.drop(testLayer(3), nil))
	want("before a method is chosen", false)
	m := f.wantMerges(1)[0]
	f.begin(&m, MergeUp)
	want("during the merge", true)
	f.check(MergeDone(f.ns.Tx, &m, func(ashlar.PGID) bool { return false }))
	want("after the merge", true)
}

func TestTheLayerThatAMergeRemovesIsObsoleteFromItsStartOn(t *testing.T) {
	for method, removed := range map[MergeMethod][]uint64{MergeUp: {1}, MergeDown: {2}, MergePrune: nil} {
		f := newStackFixture(t)
		want := func(when string, obsolete []uint64) {
			for _, n := range []uint64{1, 2, 4, 5, 99} {
				if got, err := IsObsolete(f.ns.Tx, testLayer(n)); got != slices.Contains(obsolete, n) || err != nil {
					t.Errorf("method %d, %s: layer %d: got %v, %v", method, when, n, got, err)
				}
			}
		}
		f.check(f.ns.drop(testLayer(3), nil))
		want("before a method is chosen", nil)
		m := f.wantMerges(1)[0]
		f.begin(&m, method)
		want("during the merge", removed)
		f.check(MergeDone(f.ns.Tx, &m, func(ashlar.PGID) bool { return false }))
		want("while the deletion is queued", removed)
		key.StoreNumber(f.ns.Tx, key.CleanupHold(), uint64(1))
		want("during a cleanup hold", nil)
	}
}

func TestAMergeWaitsForTheDeletionOfItsSnapshot(t *testing.T) {
	f := newStackFixture(t)
	f.check(f.ns.drop(testLayer(3), []ashlar.PGID{7}))
	f.wantMerges(0)
	f.check(DeletionDone(f.ns.Tx, 7, []ashlar.LayerID{testLayer(3)}))
	f.wantMerges(1)
}

func TestDeletingAllSnapshotsLeavesABaseLayerUntilTheNextSnapshot(t *testing.T) {
	f, lags := newStackFixture(t), func(ashlar.PGID) bool { return true }
	f.check(errors.Join(f.ns.drop(testLayer(3), nil), f.ns.drop(testLayer(5), nil)))
	list := f.wantMerges(2)
	if !f.begin(&list[0], MergeDown) || f.begin(&list[1], MergePrune) {
		t.Fatal("exactly one of two adjacent merges must begin")
	}
	f.check(MergeDone(f.ns.Tx, &list[0], lags))
	m := f.wantMerges(1)[0]
	if m.Layer != testLayer(1) || m.Child != testLayer(4) || len(m.Groups) != 2 || !f.begin(&m, MergePrune) {
		t.Fatalf("the next merge is %+v", m)
	}
	page, _, err := Ancestries(f.ns.Tx, map[ashlar.PGID]bool{8: true}, nil)
	if err != nil || len(page[8]) != 2 || !slices.Equal(page[8][0].Merged, []ashlar.LayerID{testLayer(2)}) {
		t.Errorf("an outdated replica is sent %v, %v", page, err)
	}
	f.check(MergeDone(f.ns.Tx, &m, lags))
	f.wantMerges(0)
	if bases, _, err := Bases(f.ns.Tx, 0, 10); err != nil || len(bases) != 1 {
		t.Errorf("base layers %+v, %v", bases, err)
	}
	f.snapshot(4, 6, 7, 8)
	f.wantMerges(1)
}
