package event

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func list(t *testing.T, tx *metatest.Mem, q wire.ListEvents) (all []wire.Event) {
	t.Helper()
	for {
		p, err := List(tx, &q)
		check(t, err)
		if all, q.After = append(all, p.Events...), p.Last; !p.More {
			return all
		}
	}
}

func TestAKeyThatFloodsPushesOutOnlyItsOwn(t *testing.T) {
	tx := new(metatest.Mem)
	for _, s := range []Source{Cluster, Administrators, 77} {
		check(t, Log{Tx: tx, Source: s}.Add(wire.Event{Kind: "before"}))
	}
	const most = keyCapacity / sizeMin
	flood := Log{Tx: tx, Source: 1 << 63, By: wire.Actor{Key: "laptop"}}
	for range most + 500 {
		check(t, flood.Add(wire.Event{}))
		tx.Commit()
	}
	if own := list(t, tx, wire.ListEvents{Key: "laptop"}); len(own) != most || own[0].Number != 504 {
		t.Errorf("it has %d, from number %d", len(own), own[0].Number)
	}
	for range most / 2 {
		check(t, flood.Add(wire.Event{What: strings.Repeat("x", wire.EventTextMax)}))
		tx.Commit()
	}
	if n := len(list(t, tx, wire.ListEvents{Key: "laptop"})); n > keyCapacity/wire.EventTextMax || tx.Len() != 2*(n+3)+5 {
		t.Errorf("it has %d large ones, the state %d keys", n, tx.Len())
	}
	if n := len(list(t, tx, wire.ListEvents{Kinds: []string{"before"}})); n != 3 {
		t.Errorf("%d of the others' 3 are left", n)
	}
}

func TestEventsAreKeptNinetyDaysWhateverTheirTimes(t *testing.T) {
	const decade = int64(10 * 365 * 24 * time.Hour)
	tx := new(metatest.Mem)
	pass := func(hours, want int) {
		t.Helper()
		for range hours {
			check(t, PassHour(tx))
		}
		for more := true; more; tx.Commit() {
			var err error
			more, err = Expire(tx, 2)
			check(t, err)
		}
		if n := len(list(t, tx, wire.ListEvents{})); n != want {
			t.Fatalf("%d are kept, want %d", n, want)
		}
	}
	for i, at := range []int64{5 * decade, 6 * decade, 4 * decade} {
		check(t, Log{Tx: tx, Time: at, Source: Source(i % 2)}.Add(wire.Event{}))
	}
	pass(KeepHours, 3)
	check(t, Log{Tx: tx}.Add(wire.Event{}))
	pass(1, 1)
	pass(KeepHours, 0)
	if tx.Len() != 1 {
		t.Errorf("an empty log has %d keys", tx.Len())
	}
}

func TestOneCommitHasALimit(t *testing.T) {
	tx := new(metatest.Mem)
	long := strings.Repeat("€", wire.EventTextMax)
	check(t, Log{Tx: tx}.Add(slices.Repeat([]wire.Event{{Subject: long, What: long}}, 256)...))
	all := list(t, tx, wire.ListEvents{})
	if last := all[len(all)-1]; len(all) > 40 || !strings.Contains(last.What, fmt.Sprintf(" %d more", 256-len(all))) || !utf8.ValidString(last.Subject) {
		t.Errorf("%d events, the last %+v", len(all), last)
	}
}

func TestAReportThatIsRepeatedIsLoggedOnce(t *testing.T) {
	tx := new(metatest.Mem)
	for _, nonce := range []uint64{1, 2, 1, 0, 0, 2} {
		check(t, Log{Tx: tx, Nonce: nonce}.Add(wire.Event{}))
	}
	if n := len(list(t, tx, wire.ListEvents{})); n != 4 {
		t.Errorf("%d events", n)
	}
}
