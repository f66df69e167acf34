package chunkserver

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// left sums what is still to be copied.
func (e *estimates) left() (n uint64) {
	for _, p := range e.list() {
		n += p.Left
	}
	return n
}

func TestWhatWaitsIsEstimatedByWhatWasMeasured(t *testing.T) {
	var e estimates
	key := func(g int) replicaKey { return replicaKey{1, ashlar.PGID(g)} }
	for g := range 10 {
		e.waits(key(g), 1000)
	}
	if got := e.left(); got != 10_000 {
		t.Errorf("nothing measured: %d left, want all 10000", got)
	}
	e.measured(key(0), 100) // the member was away for a moment
	e.measured(key(1), 300)
	if got := e.left(); got != 100+300+8*200 {
		t.Errorf("%d left, want 400 and 8 times a fifth of 1000", got)
	}
	e.copied(key(0), 60)
	if got := e.left(); got != 40+300+8*200 {
		t.Errorf("%d left after 60 were copied", got)
	}
	for g := range 10 {
		e.over(key(g))
	}
	e.waits(key(3), 1000)
	if got := e.left(); got != 1000 {
		t.Errorf("a new wave: %d left, want 1000", got)
	}
}

// After the last byte a member syncs what it got: that takes as long as it took others.
func TestTheEndOfACatchUpIsForetoldByOthers(t *testing.T) {
	var e estimates
	key := func(g int) replicaKey { return replicaKey{1, ashlar.PGID(g)} }
	at := func(s int) clock.Time { return clock.Time(0).Add(time.Duration(s) * time.Second) }
	expect := func(when string, now, want int) {
		t.Helper()
		if got := e.end(at(now)); got != time.Duration(want)*time.Second {
			t.Errorf("%s: %v, want %d s", when, got, want)
		}
	}
	for g := range 4 {
		e.waits(key(g), 100)
		e.measured(key(g), 100)
	}
	expect("nothing is known", 10, 0)
	e.sentAll(key(0), at(10))
	e.sentAll(key(1), at(10))
	expect("it has taken 6 s so far", 16, 3)
	e.synced(key(0), at(16))
	e.over(key(0))
	e.synced(key(1), at(20))
	e.over(key(1))
	expect("two took 6 s and 10 s", 20, 8)
	e.sentAll(key(2), at(20))
	e.sentAll(key(3), at(21))
	expect("the last has begun", 22, 7)
	expect("it takes longer", 40, 6)
	e.over(key(2))
	e.over(key(3))
	expect("over", 42, 0)
	e.waits(key(0), 100)
	expect("a new wave", 50, 0)
}

func TestSizesAreToldInTurn(t *testing.T) {
	var s sizes
	var all []wire.GroupSize
	for g := range ashlar.PGID(150) {
		all = append(all, wire.GroupSize{Group: g + 1, Bytes: uint64(g)})
	}
	seen := map[ashlar.PGID]int{}
	for range 3 {
		for _, g := range s.next(all) {
			seen[g.Group]++
		}
	}
	if len(seen) != 150 {
		t.Errorf("%d of 150 told in three turns of %d", len(seen), wire.SizesMax)
	}
	all = all[6:7]
	if got := s.next(all); len(got) != 1 || got[0].Group != 7 {
		t.Errorf("after all but one left: %v", got)
	}
}
