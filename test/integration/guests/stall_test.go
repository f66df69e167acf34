//go:build integration

package guests

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

var (
	stallMoves = flag.Int("moves", 0, "how often TestStallsOfNFS moves the address")
	stallSorts = flag.String("sorts", "", "a pattern for the sorts of moves that it makes")
)

// handOverEvery is over how many moves one guest holds the lock.
const handOverEvery = 7

// How long a client that holds a lock and writes waits when its address moves: make test-long STAGE=stall-nfs.
func TestStallsOfNFS(t *testing.T) {
	if *stallMoves == 0 {
		t.Skip("takes minutes on a machine that does nothing else: make test-long STAGE=stall-nfs")
	}
	pattern, err := regexp.Compile(*stallSorts)
	sorts := slices.DeleteFunc(slices.Clone(moves), func(m move) bool { return err != nil || !pattern.MatchString(m.how) })
	if len(sorts) == 0 {
		t.Fatalf("-sorts %q matches none of %v", *stallSorts, moves)
	}
	c := newSite(t).contest(10 * time.Millisecond)
	stalls := map[move][]time.Duration{}
	var returns []time.Duration
	for i := 1; i <= *stallMoves; i++ {
		m := slices.MinFunc(sorts, func(a, b move) int { // that which is furthest behind its share
			return cmp.Compare(len(stalls[a])*b.share, len(stalls[b])*a.share)
		})
		began := time.Now()
		var mend func()
		stall := c.during(func() { mend = c.Move(m.how) })
		back := c.during(mend)
		stalls[m], returns = append(stalls[m], stall), append(returns, back)
		t.Logf("%s %3d %s: %.3f s, and %.3f s while the head came back", began.Format("15:04:05.000"), i, m.how, stall.Seconds(), back.Seconds())
		if i%handOverEvery == 0 {
			c.handOver()
		}
	}
	var table strings.Builder
	fmt.Fprintf(&table, "%-22s %5s %7s %5s %7s %5s\n", "seconds", "moves", "median", "bar", "worst", "bar")
	for _, m := range sorts {
		all := slices.Sorted(slices.Values(stalls[m]))
		if len(all) == 0 {
			continue
		}
		median, worst := all[len(all)/2], all[len(all)-1]
		fmt.Fprintf(&table, "%-22s %5d %7.2f %5.1f %7.2f %5.1f\n", m.how, len(all), median.Seconds(), m.median.Seconds(), worst.Seconds(), m.worst.Seconds())
		if testing.Short() { // The machine may be busy, and one move has no median.
			harness.WarnIfSlow(t, m.how, worst, m.worst)
		} else if median > m.median || worst > m.worst {
			t.Errorf("%s: a bar is missed", m.how)
		}
	}
	t.Logf("the longest write by NFS %s:\n%swhile a head came back: %.2f at worst\n%d writes without an error or a loss; the lock was refused to others all %d times",
		*nfsVersion, &table, slices.Max(returns).Seconds(), c.writes, c.refusals.Load())
}
