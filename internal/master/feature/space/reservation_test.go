package space

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// However many clients come, each has some of what disks keep, and all together no more
// than that. What one had who is gone is there for others some time later.
func TestReservationsTogetherAreNoMoreThanDisksKeep(t *testing.T) {
	const kept = 128 << 20
	var a reservations
	now := clock.Time(1)
	sum := func() (sum uint64) {
		for _, x := range a.m {
			sum += x.bytes
		}
		return sum
	}
	for s := range ashlar.SessionID(20) {
		for range 3 { // each asks again and again
			if n := a.grant(recipient{s, 1}, kept, now); n == 0 || sum() > kept {
				t.Fatalf("client %d has %d of %d bytes that are given", s, n, sum())
			}
		}
	}
	first := a.grant(recipient{0, 1}, kept, now)
	now = now.Add(reservationKept + 1)
	if n := a.grant(recipient{0, 1}, kept, now); n != kept/reservationPart || n <= first || len(a.m) != 1 {
		t.Errorf("%d bytes when the others are gone, and %d before", n, first)
	}
	if n := a.grant(recipient{0, 1}, 0, now); n != 0 {
		t.Errorf("%d bytes where disks keep nothing", n)
	}
}
