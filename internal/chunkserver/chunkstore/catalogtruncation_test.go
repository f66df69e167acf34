package chunkstore

import "testing"

func TestATruncationIsRecordedOnlyAfterTheUpgradeAndOutlivesTheLog(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Truncate(x.key, 9000, 3))
	x.checkpoint()
	must(t, x.d.Close())
	if x.open(); x.d.LastTruncation(x.key).Len != 0 {
		t.Fatal("the catalog has a record that an older release cannot read")
	}
	x.d.RecordTruncations()
	must(t, x.d.Truncate(x.key, 7000, 3))
	want := x.d.LastTruncation(x.key)
	must(t, x.d.Truncate(x.key, 7000, 4)) // a repetition
	x.checkpoint()
	must(t, x.d.Close())
	x.open()
	if got := x.d.LastTruncation(x.key); got != want || got.Len != 7000 {
		t.Errorf("got %+v, want %+v with length 7000", got, want)
	}
}
