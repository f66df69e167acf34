package metacache

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// skewRefresh is how often a client whose clock differs from the leader's measures the difference.
const skewRefresh = 2 * time.Second

// Now is the leader's time of day as well as this client knows it.
func (t *Tree) Now() int64 { return t.o.Clock.Wall() + t.skew.Load() }

// SawTime learns how far this machine's clock is from the leader's, from a
// time that the leader has just given out.
func (t *Tree) SawTime(at int64) {
	if t.setSkew(at) && t.tracking.CompareAndSwap(false, true) {
		t.work.Go(t.trackSkew)
	}
}

// setSkew reports whether the clocks differ.
func (t *Tree) setSkew(leader int64) bool {
	d := leader - t.o.Clock.Wall()
	if time.Duration(d).Abs() <= time.Second {
		d = 0
	}
	t.skew.Store(d)
	return d != 0
}

// trackSkew asks the leader for the time until the clocks agree. Either clock may be corrected,
// and a client that works under leases would not notice.
func (t *Tree) trackSkew() {
	defer t.tracking.Store(false)
	for t.work.WaitAtMost(t.work.Base, nil, skewRefresh) == nil && t.skew.Load() != 0 {
		var reply wire.ClockReply
		if t.leader.Do(t.work.Base, ashlar.Cred{Checked: true}, &wire.GetClock{}, &reply) == nil {
			t.setSkew(reply.Cluster)
		}
	}
}
