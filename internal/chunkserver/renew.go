package chunkserver

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A returning member is sent what is labelled after its last in-sync epoch. Merges, truncations and
// deletions carry the epoch after their own, so a member that took part in them would be sent them
// again. After a power loss it would compare all that changed in its last epoch, which may have lasted
// for months. So the primary of a group that has changed asks the masters for a new epoch.

const (
	// renewAfter is how long after the first change of an epoch it is renewed.
	renewAfter = 30 * time.Minute
	// mergesOver is how long another merge is waited for when one has ended.
	mergesOver = 100 * time.Millisecond
	// renewPause is the least time between two requests for one group, and how long an
	// unfinished merge is expected to continue.
	renewPause = 10 * time.Second
)

// renewal is what a primary knows of the changes of its epoch. replica.mu guards it.
type renewal struct {
	t *replica

	ordered ashlar.Epoch // the last with a change that is not a write
	changed ashlar.Epoch // the last with any change
	first   clock.Time   // when that was noticed

	merges int          // that are running
	merged ashlar.Epoch // the last with a merge
	quiet  clock.Time   // from when no further merge is expected

	next clock.Time // before which no request is made
}

// merging notes that a merge is running until done is called. at is how far it came by then.
func (r *renewal) merging(e ashlar.Epoch, at *wire.MergeReply) (done func()) {
	t := r.t
	t.mu.Lock()
	defer t.mu.Unlock()
	r.merges++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		wait := renewPause
		if at.Done {
			wait = mergesOver
		}
		r.merges, r.merged, r.quiet = r.merges-1, max(r.merged, e), t.l.s.clk.Now().Add(wait)
	}
}

// due reports whether to ask for the renewal of an epoch now. written says that it has had a write.
func (r *renewal) due(e ashlar.Epoch, written bool, now clock.Time) bool {
	if r.changed != e && (written || r.ordered == e) {
		r.changed, r.first = e, now
	}
	// A new epoch would make a running merge start again.
	if r.changed != e || r.merges > 0 || now.Before(r.next) || now.Before(r.quiet) {
		return false
	}
	if r.merged != e && now.Sub(r.first) < renewAfter {
		return false
	}
	r.next = now.Add(renewPause)
	return true
}

// poll asks for a new epoch if that is due, and all members are in sync.
func (r *renewal) poll() {
	t, l := r.t, r.t.l
	t.mu.Lock()
	cfg := t.sm.Config()
	e := cfg.Epoch
	due := t.sm.Phase() == replication.Serving && cfg.Count(ashlar.InSync) == len(cfg.Members) && r.due(e, t.sm.Committed() > 0, l.s.clk.Now())
	t.mu.Unlock()
	if !due {
		return
	}
	l.spawn(func() {
		ctx, cancel := context.WithTimeout(l.ctx, renewPause)
		defer cancel()
		err := l.s.cfg.Leader.Call(ctx, &wire.RenewEpoch{Session: l.session, Group: t.group, Epoch: e}, nil)
		// Unsupported comes from a leader before 0.9.0. After any error the request is repeated if it is still due.
		if err != nil && !l.lost(err) && !errors.Is(err, ashlar.WrongEpoch) && !errors.Is(err, ashlar.Unsupported) {
			l.s.log.Debug("cannot renew the epoch of a placement group", "group", t.group, "epoch", e, "err", err)
		}
	})
}
