package space

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// ReservationTime is how long a client may rely on a reservation. A new leader grants none until
	// the previous leader's reservations have expired.
	ReservationTime = time.Second
	// reservationKept is how long a reservation counts against the reserve. Its data is written by then.
	reservationKept = 10 * time.Second
	// reservationPart divides the remaining reserve for each client, so that some is always left.
	reservationPart = 4
)

// reservations set space aside for data that clients still buffer after a
// close. Their sum never exceeds the reserve of any disk.
type reservations struct {
	mu sync.Mutex
	m  map[recipient]reservation
}

// recipient is a client in a pool.
type recipient struct {
	session ashlar.SessionID
	pool    uint32
}

type reservation struct {
	bytes uint64
	at    clock.Time
}

// grant replaces a client's reservation with a share of the remaining reserve.
func (a *reservations) grant(to recipient, reserve uint64, now clock.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	left := reserve
	for who, x := range a.m {
		switch {
		case now.Sub(x.at) > reservationKept:
			delete(a.m, who)
		case who != to:
			left -= min(left, x.bytes)
		}
	}
	n := left / reservationPart
	if a.m == nil {
		a.m = map[recipient]reservation{}
	}
	a.m[to] = reservation{n, now}
	return n
}

func (f *Tracker) Allow(pool uint32, to ashlar.SessionID) (uint64, time.Duration) {
	t, now := f.table.Load(), f.term.Clock.Now()
	if t == nil || now.Sub(f.term.Began) < ReservationTime {
		return 0, ReservationTime
	}
	return f.reservations.grant(recipient{to, pool}, t.Kept(pool), now), ReservationTime
}
