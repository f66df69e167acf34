package chunkstore

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// tablesScrubFirst is the time from the opening of a disk to the first scrub of its catalog's tables.
	tablesScrubFirst = time.Hour
	// tablesScrubEvery is the time between two such scrubs.
	tablesScrubEvery = 7 * 24 * time.Hour
)

// tablesScrub reads both copies of a catalog's tables. No request reads the mirror, so its damage would
// otherwise stay unnoticed until it is the last copy (I-11).
type tablesScrub struct {
	v    *catalog
	due  clock.Time
	next []byte // the first key that this pass has not read
}

// step reads a range of keys in both copies, and drops a copy that fails. It reports whether there was any work.
func (s *tablesScrub) step() (worked bool) {
	v := s.v
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.mu.Lock()
	t, mirror := v.tables, v.mirror.complete
	v.mu.Unlock()
	if mirror == nil || v.d.clk.Now() < s.due {
		return false
	}
	_, next, err := t.copyFrom(s.next)
	_, _, mirrorErr := mirror.copyFrom(s.next)
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.d.Failed() != nil, v.mirror.complete != mirror: // a request has met an error meanwhile
	case err != nil:
		v.mirror.failOver(err)
	case mirrorErr != nil:
		v.d.log.Warn(warnOneCopy, "dir", mirror.dir, "err", mirrorErr)
		v.mirror.drop()
	}
	// After an error, the creation of a new copy reads the rest.
	if s.next = next; next == nil || err != nil || mirrorErr != nil {
		s.next, s.due = nil, v.d.clk.Now().Add(tablesScrubEvery)
	}
	return true
}
