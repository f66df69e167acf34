package store

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// checkpointInterval is the longest time that a transaction waits for a checkpoint.
	checkpointInterval = 30 * time.Second
	// deadBytesMax is the dead space that is freed without waiting for that interval.
	deadBytesMax = 64 << 20
	// idleInterval is how often an idle store looks for work.
	idleInterval = time.Second
	// surveyInterval is the shortest time between two sweeps.
	surveyInterval = 10 * time.Minute
	// rebuildPause is the time after a failed rebuild of an index until the next attempt.
	rebuildPause = time.Minute
	// sweepShare makes a sweep worth its reads if it gains that fraction of the disk's space or blocks.
	sweepShare = 1000
)

// work is the state of the background work. Store.workMu guards it.
type work struct {
	checkpointed, surveyed, rebuildFailed clock.Time
	// appended counts the small writes that got a new address since the last sweep.
	appended uint64
}

// background runs the checkpoints and the cleaner until the store is closed or has failed.
func (s *Store) background(ctx context.Context) {
	for ctx.Err() == nil {
		worked, err := s.Step()
		if err != nil {
			return
		}
		if !worked {
			clock.SleepOr(ctx, s.clock, idleInterval, s.wakeups)
		}
	}
}

// wake ends the sleep of the background work.
func (s *Store) wake() { signal(s.wakeups) }

func signal(wakeups chan<- struct{}) {
	select {
	case wakeups <- struct{}{}:
	default:
	}
}

// Step does a bounded amount of the background work that is due. It returns false if none was.
func (s *Store) Step() (worked bool, err error) {
	err = s.exclusive(func() (err error) {
		worked, err = s.step()
		return s.fail(err)
	})
	return worked, err
}

func (s *Store) step() (worked bool, err error) {
	old := s.clock.Now().Sub(s.work.checkpointed) >= checkpointInterval
	muchDead := s.index.Root().DeadBytes > min(s.space.reserve/8, deadBytesMax)
	if s.pace.due() || old && s.hasChanges() || (old || muchDead) && s.hasDead() {
		if worked, err = true, s.checkpoint(nil); err != nil {
			return true, err
		}
	}
	worked = s.rebuildIndex() || worked
	tidied, err := s.cleaner.Tidy()
	if err != nil || s.pace.due() {
		return true, err
	}
	swept, err := s.sweep()
	return worked || tidied || swept, err
}

// hasChanges reports whether a checkpoint would store something.
func (s *Store) hasChanges() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return !s.active.empty() || len(s.leftovers) > 0
}

// hasDead reports whether a checkpoint would free something.
func (s *Store) hasDead() bool {
	dead, _ := s.index.NextDead(0) // the checkpoint reports the error
	return dead != nil && s.index.Root().Incomplete == ""
}

// rebuildIndex makes a step of rebuilding a failed copy of the index. The store works without that copy.
func (s *Store) rebuildIndex() bool {
	if !s.index.Degraded() || s.work.rebuildFailed != 0 && s.clock.Now().Sub(s.work.rebuildFailed) < rebuildPause {
		return false
	}
	if err := s.index.RebuildStep(); err != nil {
		s.work.rebuildFailed = s.clock.Now()
		s.log.Warn("cannot rebuild a copy of the index", "error", err)
	}
	return true
}

// sweep makes a step of a sweep, and starts one if it is worth its cost.
func (s *Store) sweep() (worked bool, err error) {
	if !s.cleaner.Sweeping() && s.clock.Now().Sub(s.work.surveyed) >= surveyInterval {
		s.work.surveyed = s.clock.Now()
		survey, err := s.cleaner.Survey()
		if err != nil {
			return false, err
		}
		if survey.WastedBytes > s.space.total/sweepShare || s.rotational && s.work.appended > survey.LiveBlocks/sweepShare {
			s.work.appended = 0
			return true, s.cleaner.StartSweep(survey)
		}
	}
	room := s.space.spare()
	if !s.cleaner.Sweeping() || room == 0 || s.index.Root().Incomplete != "" {
		return false, nil
	}
	err = s.cleaner.Sweep(room)
	s.space.measure()
	return true, err
}

// exclusive runs f between two steps of the background work.
func (s *Store) exclusive(f func() error) error {
	s.workMu.Lock()
	defer s.workMu.Unlock()
	if err := s.Failed(); err != nil {
		return err
	}
	return f()
}

// Checkpoint makes all committed transactions durable, and stores them in the index.
func (s *Store) Checkpoint() error { return s.exclusive(func() error { return s.checkpoint(nil) }) }

// clean does one step of the work that frees space, whether or not it is due. It returns false if there was none.
func (s *Store) clean() (worked bool, err error) {
	err = s.exclusive(func() (err error) {
		if s.hasChanges() || s.hasDead() {
			if worked, err = true, s.checkpoint(nil); err != nil {
				return err
			}
		}
		tidied, err := s.cleaner.Tidy()
		worked = worked || tidied
		return s.fail(err)
	})
	return worked, err
}

// MarkComplete ends the state that Incomplete reports. The caller has compared all groups with other
// replicas, or an administrator has accepted the loss.
func (s *Store) MarkComplete() error {
	return s.exclusive(func() error { return s.checkpoint(func(r *index.Root) { r.Incomplete = "" }) })
}
