package chunkstore

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestPageRecordsBehaveLikeAnArray(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		var p pageRecords
		var want [perPage]region
		for range 4 * perPage {
			slot, r := rng.IntN(perPage), region{version: rng.Uint32N(4)}
			if r.version != 0 {
				r.set(rng.IntN(perRegion), []State{Zero, Data, Lost}[rng.IntN(3)], 0)
			}
			want[slot] = r
			p.set(slot, r)
			if got := p.appendTo(nil, slot, perPage-slot); !slices.Equal(got, want[slot:]) {
				t.Fatalf("records from slot %d: got %v, want %v", slot, got, want[slot:])
			}
			var listed [perPage]region
			for i, r := range p.written() {
				listed[i] = *r
			}
			if listed != want || p.digest(true) != digestOf(want[:], true) {
				t.Fatalf("the list or its digest differs: got %v, want %v", listed, want)
			}
			checkSummaries(t, &p)
		}
	}
}

func checkSummaries(t *testing.T, p *pageRecords) {
	t.Helper()
	var want tally
	var lost uint32
	for i, r := range p.written() {
		want.written |= min(r.version, 1) << i
		want.versions += r.version
		want.blocks += uint16(bits.OnesCount32(r.states & dataBits))
		if r.hasLost() {
			lost |= 1 << i
		}
	}
	if p.tally != want || p.lost != lost {
		t.Fatalf("got the summaries %v and %x, want %v and %x", p.tally, p.lost, want, lost)
	}
}

func TestBlankRecordsAreNotCached(t *testing.T) {
	const salt, last = 7, perPage - 1
	b := make([]byte, pageSize)
	(&region{version: 3}).encode(b[last*recordSize:], salt, last)
	var p pageRecords
	if !p.decode(b, salt, 0) || p.at(last).version != 3 {
		t.Fatalf("decoded %v, want version 3 in the last slot", p)
	}
	checkSummaries(t, &p)
	if p.set(0, region{}); cap(p.stored) != 1 {
		t.Errorf("one record takes the memory of %d", cap(p.stored))
	}
}
