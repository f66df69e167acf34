package sim

import (
	"errors"
	"fmt"
	"slices"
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

// repairByScrub runs the one scrub that may find damage. The masters may then drain the damaged disks.
func (r *run) repairByScrub() error {
	_, err := r.runScrub()
	return errors.Join(err, r.awaitRedundancy("the last scrub"), r.awaitWholeStripes())
}

// scrub fails if a scrub finds damage, or replicas that differ, in a chunk without destroyed blocks.
func (r *run) scrub() error {
	r.c.findings = scrubFindings{active: true}
	damaged, err := r.runScrub()
	r.c.findings.active = false
	if err != nil || damaged == 0 {
		return err
	}
	return r.c.findings.check(damaged, r.c.survival.DestroyedInChunk, r.c.survival.DestroyedInGroup)
}

// runScrub runs one pass on all chunkservers at once, as "ashlar scrub" does. It must skip no chunk.
func (r *run) runScrub() (damaged uint64, err error) {
	servers := slices.DeleteFunc(slices.Clone(r.c.machines), func(m *Machine) bool { return !m.roles.chunkserver })
	for _, m := range servers {
		// The first connection may be one that the machine has forgotten.
		start := func() error { return r.ask(m, &wire.Scrub{Start: true}, new(wire.ScrubReply)) }
		if err := eventually(repairTimeout, start); err != nil {
			return 0, fmt.Errorf("start the scrub of %s: %w", m.name, err)
		}
	}
	for _, m := range servers {
		rep, err := r.awaitScrub(m)
		if err == nil && rep.Skipped > 0 {
			err = errors.New("it has skipped chunks")
		}
		if err != nil {
			return 0, fmt.Errorf("scrub of %s: %w: %+v", m.name, err, rep)
		}
		damaged += rep.Damaged
	}
	return damaged, r.awaitMerges() // it queues the deletion of leftover layers
}

// awaitScrub returns the result of a machine's pass. It fails if the pass stops making progress.
func (r *run) awaitScrub(m *Machine) (rep wire.ScrubReply, err error) {
	for rep.Running = true; rep.Running && err == nil; {
		verified := rep.Chunks
		err = eventually(repairTimeout, func() error {
			err := r.ask(m, &wire.Scrub{}, &rep)
			if err == nil && rep.Running && rep.Chunks == verified {
				return errors.New("it makes no progress")
			}
			return err
		})
	}
	return rep, err
}
