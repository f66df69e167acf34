package host

import (
	"net/netip"

	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

// All tenants use one session with the masters. Each client machine gets a fair share of it.
var (
	// takingLimits bounds the tenants that are being looked up or taken.
	takingLimits = fair.Limits{Shared: 128, Guaranteed: 2, Reserve: 128}
	// waitLimits bounds the lock requests that wait at the masters, who allow 512 per session.
	waitLimits = fair.Limits{Shared: 384, Guaranteed: 4, Reserve: 128}
)

func (w *Who) machine() fair.User[netip.Addr] { return fair.User[netip.Addr]{Client: w.From} }

// mayWait reports whether one more lock request of the tenant may wait at the masters. If so, done
// must be called at the end of the wait.
func (t *Tenant) mayWait() (done func(), ok bool) {
	machine := fair.User[string]{Client: t.Label()}
	return func() { t.h.waits.Give(machine, 1) }, t.h.waits.TryTake(machine, 1)
}
