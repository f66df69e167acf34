package table

import (
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
)

func TestCellsKeepTheirValues(t *testing.T) {
	for _, c := range []struct{ got, want Cell }{
		{Of("12"), Cell{Text: "12"}},
		{Of(true), Cell{Text: "true"}},
		{Of(-3), Cell{Kind: KindNumber, Text: "-3", Value: -3, AlignRight: true}},
		{Of(90 * time.Second), Cell{Kind: KindDuration, Text: "1m30s", Value: 90, AlignRight: true}},
		{Ref(Disk, ashlar.DiskID(7)), Cell{Kind: KindNumber, Text: "7", Value: 7, Page: Disk, AlignRight: true}},
		{Ref(Gateway, ""), Cell{}},
		{Rate(1536), Cell{Kind: KindBytes, Text: "1.5 KiB/s", Value: 1536}},
		{Fraction(999, 1000), Cell{Kind: KindFraction, Text: "99%", Value: 0.999, Percent: 99}},
		{Fraction(0, 0), Cell{}},
		{Limit(3, 2, "2"), Cell{Kind: KindFraction, Text: "2 (150%)", Value: 2, Percent: 150}},
		{StateOf("at risk"), Cell{Kind: KindState, Text: "at risk", Severity: Bad}},
		{StateOf("upgrading"), Cell{Kind: KindState, Text: "upgrading"}},
	} {
		if c.got != c.want {
			t.Errorf("got %+v, want %+v", c.got, c.want)
		}
	}
}

func TestCellsAreOrderedByValue(t *testing.T) {
	// The last two sizes have the same text.
	want := []Cell{Of("?"), Of("n2"), Of("n10"), Size(900 << 20), Size(100 << 30), Size(100<<30 + 1)}
	got := slices.Clone(want)
	slices.Reverse(got)
	if slices.SortStableFunc(got, Compare); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
