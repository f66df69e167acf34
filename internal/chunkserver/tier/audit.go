package tier

import (
	"iter"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An audit compares the replicas' references with the primary's, and then deletes unused stripes.
// A degraded group is audited only to remove retired stripes from disks that are short of space.

const (
	// Audits take at most one part in auditShare of a worker's time.
	auditShare = 10
	// A group with retired stripes is audited retentionAudits times during their retention.
	retentionAudits = 24
)

// auditState says when a group needs an audit. The zero value needs one at once.
type auditState struct {
	// clean says that the last audit left nothing to do, and that nothing has called for one since.
	clean    bool
	revision uint64 // of the policy then
	empty    bool   // it found no shard
	nonces   uint64 // see survey
	sets     uint64 // see setChanges
	err      error  // of the last audit
	// stripesFound says that findStripes has succeeded.
	stripesFound bool
	earliest     clock.Time
	latest       clock.Time
}

// noteChanges calls for an audit if a reference has ended, or if a shard set may have lost stripes.
func (a *auditState) noteChanges(nonces, sets uint64) {
	a.clean, a.nonces, a.sets = a.clean && a.nonces == nonces && a.sets == sets, nonces, sets
}

// isSettled reports whether the audits have done their part for a revision of the policy.
func (a *auditState) isSettled(mode wire.TierMode, revision uint64) bool {
	return mode != wire.TierRecall || a.clean && a.empty && a.revision == revision
}

// mustReclaim reports whether a disk needs the space of a pool's retired stripes, and the group may look for them now.
func (a *auditState) mustReclaim(m *wire.TierMap, pool uint32, now clock.Time) bool {
	return slices.Contains(m.ReclaimPools, pool) && !now.Before(a.earliest)
}

func (p *pass) needsAudit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.audit.clean = false
}

// auditIfDue returns the error of the latest audit, so that a lasting failure is reported.
func (p *pass) auditIfDue() error {
	a, clk := &p.state.audit, p.w.cfg.Clock
	began, stripesFound := clk.Now(), a.stripesFound
	due := !p.degraded && !began.Before(a.earliest) && (!a.clean || a.revision != p.policy.Revision || !began.Before(a.latest))
	if !due && !a.mustReclaim(p.w.cfg.Shards.Map(), p.policy.Pool, began) {
		return a.err
	}
	a.clean, a.revision = !p.degraded, p.policy.Revision
	var (
		tasks []task
		err   error
	)
	if !p.degraded {
		tasks, err = p.compareReplicas()
	}
	compared := clk.Now().Sub(began)
	if p.work(tasks); len(tasks) > 0 {
		a.clean = false
	}
	began = clk.Now()
	var left collection
	if err == nil {
		left, err = p.collect()
	}
	if err == nil && !p.degraded && left.complete && len(left.broken) > 0 {
		err = p.replaceBroken(left.broken)
	}
	now := clk.Now()
	took, pause := p.state.auditCost.add(compared+now.Sub(began)), p.w.cfg.AuditEvery
	if left.retired {
		pause = min(pause, p.w.cfg.Retention/retentionAudits)
	}
	a.clean, a.empty = a.clean && err == nil && left.complete && !left.again, left.stripes == 0
	a.err = err
	a.earliest, a.latest = now.Add(min(auditShare*took*time.Duration(len(p.w.groups)), p.w.cfg.AuditEvery)), now.Add(pause)
	if a.stripesFound && !stripesFound { // the removal was postponed only for that check
		a.earliest = now
	}
	return err
}

// replaceBroken rewrites the chunks of stripes that their holders cannot rebuild. A chunk may need only the parts
// that are left. Otherwise the attempt records its blocks as lost.
func (p *pass) replaceBroken(broken map[wire.StripeID]bool) error {
	var tasks []task
	for u, err := range p.ownChunks() {
		if err != nil {
			return err
		}
		if broken[u.Stripe] {
			tasks = append(tasks, task{*u, spread})
		}
	}
	if p.work(tasks); len(tasks) > 0 {
		p.needsAudit()
	}
	return nil
}

// compareReplicas returns tasks for the chunks whose references differ between the replicas.
func (p *pass) compareReplicas() (tasks []task, err error) {
	for _, m := range p.g.Config().Members {
		if m.Disk != p.w.cfg.Disk && len(tasks) == 0 && err == nil { // each task covers all replicas
			tasks, err = p.compare(p.ownChunks(), p.chunksOn(m.Disk))
		}
	}
	return tasks, err
}

func (p *pass) compare(primary iter.Seq2[*chunkstore.ChunkUsage, error], replica iter.Seq2[*wire.ChunkStripe, error]) (tasks []task, err error) {
	next, stop := iter.Pull2(replica)
	defer stop()
	theirs, err, more := next()
	for own, ownErr := range primary {
		if ownErr != nil {
			return nil, ownErr
		}
		for more && err == nil && theirs.Chunk.Compare(own.Chunk) < 0 { // a scrub deals with chunks that only one side has
			theirs, err, more = next()
		}
		if err != nil || !more || len(tasks) == tasksMax {
			break
		}
		if theirs.Chunk != own.Chunk || theirs.Stripe == own.Stripe && theirs.ColdBlocks == own.ColdBlocks && !theirs.Unfinished {
			continue
		}
		// The primary may have missed an encoding. A new stripe costs less than a recall on the other replicas.
		if own.Stripe.IsZero() && p.policy.largeEnough(own) {
			tasks = append(tasks, task{*own, encode})
		} else {
			tasks = append(tasks, task{*own, spread})
		}
	}
	return tasks, err
}

// ownChunks yields the primary's chunks in order.
func (p *pass) ownChunks() iter.Seq2[*chunkstore.ChunkUsage, error] {
	return chunksFrom(p.w.cfg.Store, p.g.Config().ID, wire.ChunkKey{})
}

func chunksFrom(store *chunkstore.Disk, g ashlar.PGID, first wire.ChunkKey) iter.Seq2[*chunkstore.ChunkUsage, error] {
	return paged(first, func(u *chunkstore.ChunkUsage) wire.ChunkKey { return u.Chunk }, func(from wire.ChunkKey) ([]chunkstore.ChunkUsage, error) {
		return chunkstore.ListUsage(store, g, from, wire.ChunkStripesMax)
	})
}

// chunksOn yields another replica's chunks in order.
func (p *pass) chunksOn(d ashlar.DiskID) iter.Seq2[*wire.ChunkStripe, error] {
	return paged(wire.ChunkKey{}, func(s *wire.ChunkStripe) wire.ChunkKey { return s.Chunk }, func(from wire.ChunkKey) ([]wire.ChunkStripe, error) {
		var page wire.ChunkStripes
		err := p.g.Ask(p.g.Context(), d, &wire.ListChunkStripes{Attempt: p.attempt(d), From: from}, &page)
		return page.Chunks, err
	})
}

// paged yields the items of all pages. An error comes with a nil item, and ends the sequence.
func paged[T any](first wire.ChunkKey, key func(*T) wire.ChunkKey, list func(from wire.ChunkKey) ([]T, error)) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		for from, more := first, true; more; {
			page, err := list(from)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range page {
				if from = key(&page[i]); !yield(&page[i], nil) {
					return
				}
			}
			if from.Index++; from.Index == 0 {
				from.Layer++
			}
			more = len(page) == wire.ChunkStripesMax
		}
	}
}
