package chunkserver

import (
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// The copy to a new replica reads all blocks, and so reveals the damage for which the old replica is still needed.
// Nothing is copied when a pool gets fewer replicas. The group is then scrubbed before the deletion (I-16).

// copyRecent is how long a primary's complete copy of a group replaces that scrub.
const copyRecent = 5 * time.Minute

var errUnverified = errors.New("the remaining replicas have not been scrubbed yet")

// hasSuccessor reports whether the group was copied to another disk in place of this replica.
func (r *replaced) hasSuccessor(now *ashlar.Group) bool {
	rec, _ := r.d.store.Group(r.group)
	isNew := func(m ashlar.Member) bool {
		at := rec.Config.Index(m.Disk)
		return at < 0 || rec.Config.Members[at].State == ashlar.Syncing
	}
	// A primary leaves only after its successor is in sync. A replica that was never in sync is itself a new copy.
	return r.copiedRecently || rec.LastInSync == 0 || slices.ContainsFunc(now.Members, isNew)
}

// copiedRecently reports whether a replica has just sent all its data to another one.
func copiedRecently(t *replica) bool {
	at := clock.Time(t.copiedAt.Load())
	return at != 0 && t.l.s.clk.Now().Sub(at) < copyRecent
}

// startScrub scrubs the remaining replicas in the background, and then closes r.scrubbed.
func (r *replaced) startScrub() {
	if r.scrubbed != nil {
		return
	}
	r.scrubbed = make(chan struct{})
	r.l.spawn(func() {
		for pause := (backoff.Backoff{Min: time.Second, Max: time.Minute}); r.ctx.Err() == nil; pause.Wait(r.ctx, r.l.s.clk) {
			if r.scrub() == nil {
				close(r.scrubbed)
				return
			}
		}
	})
}

func (r *replaced) scrub() error {
	select {
	case r.d.retiring <- struct{}{}:
		defer func() { <-r.d.retiring }()
		return scrubNode(r.l).Verify(r.ctx, r.group)
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *replaced) isScrubbed() bool {
	select {
	case <-r.scrubbed:
		return true
	default:
		return false
	}
}
