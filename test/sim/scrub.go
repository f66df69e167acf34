package sim

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// withScrub has the automatic scrub run all the time, beside the workloads and faults.
const withScrub = "auto-scrub"

// scrubChunkTime is how long a small chunk takes at the lowest bandwidth that startScrub sets.
const scrubChunkTime = 250 * time.Millisecond

// startScrub gives the automatic scrub a period of seconds.
func (r *run) startScrub() error {
	if !r.c.conf.has(withScrub) {
		return nil
	}
	rng := newRand(r.c.conf.Seed, withScrub+" values")
	return r.administer(&wire.SetScrub{EveryMs: 4000 << rng.IntN(3), Bandwidth: 1 << 20 << rng.IntN(5)})
}

// endScrub checks that the automatic scrub still completes every disk after the faults. Then it
// switches the scrub off, so that it cannot repair what the last checks are to find.
func (r *run) endScrub() error {
	if !r.c.conf.has(withScrub) {
		return nil
	}
	began := time.Now()
	var chunks uint64
	err := eventually(repairTimeout, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, d := range st.Disks {
			chunks = max(chunks, d.Chunks)
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = eventually(repairTimeout+time.Duration(chunks)*scrubChunkTime, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, d := range st.Disks {
			if d.Groups > 0 && (d.LastScrub.IsZero() || d.ScrubAge > time.Since(began).Seconds()) {
				time.Sleep(time.Second)
				return fmt.Errorf("the automatic scrub does not complete disk %d: %+v", d.ID, d)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.administer(&wire.SetScrub{Off: true})
}
