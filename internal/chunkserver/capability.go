package chunkserver

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// capabilityEvery is how often a node asks whether the cluster's upgrade is finished.
const capabilityEvery = 10 * time.Second

// enableDigests lets the disks store content digests once the cluster can no longer be downgraded.
func (l *incarnation) enableDigests() {
	for ; l.ctx.Err() == nil; l.s.sleep(l.ctx, capabilityEvery) {
		var active wire.ActiveCapability
		if err := l.s.cfg.Leader.Call(l.ctx, &wire.GetCapability{}, &active); err == nil && active.Capability >= wire.CapabilityContentDigests {
			for _, d := range l.present {
				d.store.EnableDigests()
			}
			return
		}
	}
}
