package records

import (
	"testing"
)

func TestWhoComesBackLateIsToldThatSomethingChanged(t *testing.T) {
	t.Parallel()
	d := Watcher{revision: 2000, lowWater: 900, recent: []changedDocument{{950, "a"}, {2000, "b"}}}
	for _, q := range []struct {
		prefix   string
		revision uint64
		changed  bool
	}{
		{"a", 949, true}, {"a", 950, false}, {"b", 1999, true}, {"b", 2000, false}, {"", 1999, true},
		{"c", 900, false}, {"c", 899, true},
	} {
		if got, now, _ := d.since(q.prefix, q.revision); got != q.changed || now != 2000 {
			t.Errorf("%+v: %v at %d", q, got, now)
		}
	}
}
