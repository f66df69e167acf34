package sim

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/sim/limits"
)

// withUpgrade starts the cluster without the capabilities that change the data path and its recovery, as
// before "ashlar upgrade finish". All nodes run the current code.
const withUpgrade = "upgrade"

// setInitialCapability overrides the draw of the feature limits.
func (conf *Config) setInitialCapability() {
	const name = "master.initialCapability"
	if conf.Limits == nil {
		conf.Limits = limits.Values{}
	}
	if delete(conf.Limits, name); conf.has(withUpgrade) {
		conf.Limits[name] = int64(wire.CapabilityImageWriters)
	}
}

// startUpgrade has half of the runs finish the upgrade during the faults.
func (r *run) startUpgrade() error {
	if d := r.c.conf.dice(withUpgrade); r.c.conf.has(withUpgrade) && d.IntN(2) == 0 {
		r.ends.Go(func() {
			time.Sleep(d.at())
			if !r.changeCluster(&wire.Activate{}) {
				return
			}
			time.Sleep(noticeTime) // the chunkservers learn of it with their next heartbeat
			if err := r.c.survival.FinishUpgrade(); err != nil {
				panic(err) // reads of a vfs.Mem do not fail
			}
			r.upgraded.Store(true)
		})
	}
	return nil
}
