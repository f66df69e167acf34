package chunkserver

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// capabilityEvery is how often a node asks whether the cluster's upgrade is finished.
const capabilityEvery = 10 * time.Second

// capabilityFastDigests is the first capability that rules out a downgrade below 0.14.0.
const capabilityFastDigests = wire.CapabilityProvisioning

// enableDigests lets the disks store content digests, truncations and block maps once the cluster can no longer be downgraded.
func (l *incarnation) enableDigests() {
	for ; l.ctx.Err() == nil; l.s.sleep(l.ctx, capabilityEvery) {
		var active wire.ActiveCapability
		if err := l.s.cfg.Leader.Call(l.ctx, &wire.GetCapability{}, &active); err != nil || active.Capability < wire.CapabilityContentDigests {
			continue
		}
		last := active.Capability >= wire.CapabilityBlockMaps
		for _, d := range l.present {
			if d.store.EnableDigests(); active.Capability >= capabilityFastDigests {
				d.store.UseFastDigests()
			}
			if active.Capability >= wire.CapabilityTruncationRecords {
				d.store.RecordTruncations()
			}
			if last {
				d.store.RecordBlockMaps()
			}
		}
		if last {
			return
		}
	}
}
