package clientstate

import (
	"net/netip"

	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

// All client records use one session with the masters. Each client machine gets a fair share of it.
var (
	// takingLimits bounds the records that are being looked up or taken.
	takingLimits = fair.Limits{Shared: 128, Guaranteed: 2, Reserve: 128}
	// waitLimits bounds the lock requests that wait at the masters, who allow 512 per session.
	waitLimits = fair.Limits{Shared: 384, Guaranteed: 4, Reserve: 128}
)

func (w *Who) machine() fair.User[netip.Addr] { return fair.User[netip.Addr]{Client: w.From} }

// mayWait reports whether one more lock request of the client may wait at the masters. If so, done must be called at
// the end of the wait.
func (rec *Record) mayWait() (done func(), ok bool) {
	machine := fair.User[string]{Client: rec.Label()}
	return func() { rec.manager.waits.Give(machine, 1) }, rec.manager.waits.TryTake(machine, 1)
}
