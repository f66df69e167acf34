package fusefs

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
)

// What the kernel may hold is remembered until it has forgotten it, and so it is told
// no more than there is space for.
func TestNamesThatTheKernelHoldsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := shown{swept: time.Since(began)}
		const dirs = 512
		add := func(k int) bool {
			return s.add(ashlar.Inode(k%dirs), strconv.Itoa(k), &ashlar.Attr{Inode: ashlar.Inode(k)}, time.Minute)
		}
		for k := range shownAll {
			if !add(k) {
				t.Fatalf("no room after %d names", k)
			}
		}
		if add(shownAll) {
			t.Error("there was room for more")
		}
		if !add(7) {
			t.Error("a name that is remembered was refused")
		}
		if names, _ := s.take(0); len(names) != shownAll/dirs {
			t.Errorf("%d names of a directory", len(names))
		}
		next := shownAll
		for add(next) {
			next++
		}
		if next != shownAll+shownAll/dirs {
			t.Errorf("room for %d names where a directory's were dropped", next-shownAll)
		}
		time.Sleep(time.Minute + 1) //nolint:forbidigo // in the bubble
		if !add(next) {
			t.Error("no room though the kernel has forgotten all names")
		}
		if len(s.dirs) != 1 || s.n != 1 {
			t.Errorf("%d names of %d directories are remembered", s.n, len(s.dirs))
		}
	})
}

func TestTheKernelIsToldOfANameAgainInTime(t *testing.T) {
	var s shown
	a := ashlar.Attr{Inode: 5}
	at := place{1, "f"}
	if s.fresh(at, 5, time.Minute) {
		t.Error("it was told of nothing")
	}
	s.add(1, "f", &a, 20*time.Second) // it keeps it for 10
	if !s.fresh(at, 5, time.Minute) {
		t.Error("it is told again at once")
	}
	if s.fresh(at, 6, time.Minute) || s.fresh(place{1, "g"}, 5, time.Minute) {
		t.Error("it is not told of another name, or what a name leads to now")
	}
	n := s.dirs[1].names["f"]
	n.at, n.until = n.at-6*time.Second, n.until-6*time.Second
	s.dirs[1].names["f"] = n
	if s.fresh(at, 5, time.Minute) {
		t.Error("it is not told again until it has to ask for each")
	}
}
