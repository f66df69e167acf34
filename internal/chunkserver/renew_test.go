package chunkserver

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

func TestAnEpochIsRenewedOnlyAfterChanges(t *testing.T) {
	var r renewal
	now := clock.Time(0).Add(time.Hour)
	expect := func(when string, after time.Duration, written, want bool) {
		t.Helper()
		if now = now.Add(after); r.due(7, written, now) != want {
			t.Errorf("%s: want %v", when, want)
		}
	}
	expect("idle", 0, false, false)
	expect("idle for long", 10*renewAfter, false, false)
	expect("the first write", 0, true, false)
	expect("long after it", renewAfter, true, true)
	expect("just asked", time.Second, true, false)
	expect("the request had no effect", renewPause, true, true)

	r = renewal{ordered: 7, merges: 1}
	expect("a merge is running", 0, false, false)
	expect("it takes long", 2*renewAfter, false, false)
	r = renewal{ordered: 7, merged: 7, quiet: now.Add(mergesOver)}
	expect("another merge may follow", 0, false, false)
	expect("the merges are over", mergesOver, false, true)
}
