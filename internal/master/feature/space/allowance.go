package space

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// AllowanceTime is how long a client may rely on an allowance. A new leader grants none until
	// the previous leader's allowances have expired.
	AllowanceTime = time.Second
	// allowanceKept is how long an allowance counts against the reserve. Its data is written by then.
	allowanceKept = 10 * time.Second
	// allowancePart divides the remaining reserve for each client, so that some is always left.
	allowancePart = 4
)

// allowances are space reservations for data that clients still buffer after a
// close. Their sum never exceeds the reserve of any disk.
type allowances struct {
	mu sync.Mutex
	m  map[recipient]allowance
}

// recipient is a client in a pool.
type recipient struct {
	session ashlar.SessionID
	pool    uint32
}

type allowance struct {
	bytes uint64
	at    clock.Time
}

// grant replaces a client's allowance with a share of the remaining reserve.
func (a *allowances) grant(to recipient, reserve uint64, now clock.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	left := reserve
	for who, x := range a.m {
		switch {
		case now.Sub(x.at) > allowanceKept:
			delete(a.m, who)
		case who != to:
			left -= min(left, x.bytes)
		}
	}
	n := left / allowancePart
	if a.m == nil {
		a.m = map[recipient]allowance{}
	}
	a.m[to] = allowance{n, now}
	return n
}

func (f *Tracker) Allow(pool uint32, to ashlar.SessionID) (uint64, time.Duration) {
	t, now := f.table.Load(), f.term.Clock.Now()
	if t == nil || now.Sub(f.term.Began) < AllowanceTime {
		return 0, AllowanceTime
	}
	return f.allowances.grant(recipient{to, pool}, t.Kept(pool), now), AllowanceTime
}
