package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// scrubParallel is the number of chunks that a manual scrub verifies at a time.
	scrubParallel = 4
	// scrubTries is how often a manual scrub tries a step, a second apart.
	scrubTries = 4
	// scrubPatience is the number of lease renewals for which a manual scrub waits if none of its
	// remaining groups is available.
	scrubPatience = 60
	// scrubOverlap is the number of lease renewals for which a former primary still includes a group in
	// a new manual scrub. The nodes start one after another, and the new primary may have started earlier.
	scrubOverlap = 6
)

// scrubber runs the manual scrubs of a chunkserver, one at a time and at full speed.
type scrubber struct {
	mu      sync.Mutex
	running bool

	passes atomic.Uint64 // that have finished
	events atomic.Uint64 // sent to the event log
	scrubCounts
}

// handleScrub starts a manual scrub if asked to, and reports its progress.
func (s *Server) handleScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Scrub)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	b := &s.scrub
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.Start && !b.running {
		for _, c := range []*atomic.Uint64{&b.chunks, &b.total, &b.bytes, &b.damaged, &b.repaired, &b.skipped} {
			c.Store(0)
		}
		what := "of all disks"
		if m.Disk != 0 {
			what = fmt.Sprintf("of disk %d", m.Disk)
		}
		l.logScrub(r.Peer.Actor(), what+" started")
		b.running = l.spawn(func() {
			l.scrub(m.Disk)
			l.logDamage(what, &b.tally)
			b.mu.Lock()
			b.running = false
			b.mu.Unlock()
		})
	}
	return &wire.ScrubReply{
		Running: b.running, Passes: b.passes.Load(), Chunks: b.chunks.Load(), Total: b.total.Load(),
		Bytes: b.bytes.Load(), Damaged: b.damaged.Load(), Repaired: b.repaired.Load(), Skipped: b.skipped.Load(),
	}, nil
}

// pendingScrub is a group that a manual scrub has not finished.
type pendingScrub struct {
	group    ashlar.PGID
	next     wire.ChunkKey   // the first chunk that is not verified yet
	verified []ashlar.DiskID // as in groupScrub
	left     uint64          // an estimate of the chunks from next on
	skipped  bool            // some chunks could not be compared
	err      error           // why the last attempt ended early
}

// scrub scrubs the groups that this chunkserver leads now. Unless only is 0, it skips the groups that
// have no in-sync replica on that disk. A group that is interrupted continues after the others.
func (l *life) scrub(only ashlar.DiskID) {
	counts := &l.s.scrub.scrubCounts
	var pending []*pendingScrub
	for _, t := range l.all() {
		if t.d.failed() == nil && t.isScrubbedHere(only) {
			totals, _ := t.d.store.Totals(t.group) // too low during a rebuild of the catalog
			counts.total.Add(totals.Chunks)
			pending = append(pending, &pendingScrub{group: t.group, left: totals.Chunks})
		}
	}
	slices.SortFunc(pending, func(a, b *pendingScrub) int { return cmp.Compare(a.group, b.group) })

	var deadline clock.Time
	for first := true; len(pending) > 0 && (first || l.s.clk.Now().Before(deadline)); first = false {
		if !first {
			l.s.sleep(l.ctx, retryMax)
		}
		before := counts.chunks.Load()
		pending = slices.DeleteFunc(pending, l.finishScrub)
		if l.ctx.Err() != nil {
			return
		}
		if first || counts.chunks.Load() > before {
			deadline = l.s.clk.Now().Add(scrubPatience * l.every)
		}
	}
	for _, p := range pending {
		l.s.log.Warn("cannot finish the scrub of a placement group", "group", p.group, "err", p.err)
		counts.skipped.Add(max(1, p.left))
	}
	l.s.scrub.passes.Add(1)
}

// finishScrub scrubs the rest of a group. It returns false if it was interrupted.
func (l *life) finishScrub(p *pendingScrub) bool {
	counts := &l.s.scrub.scrubCounts
	for done := false; !done; {
		chunks, skipped := counts.chunks.Load(), counts.skipped.Load()
		rep, err := l.scrubOnPrimary(p.group, p.next, counts)
		if p.err = err; err != nil {
			return errors.Is(err, errGroupDeleted)
		}
		chunks, skipped = counts.chunks.Load()-chunks, counts.skipped.Load()-skipped
		p.left -= min(p.left, chunks+skipped)
		p.skipped = p.skipped || skipped > 0
		p.next, p.verified, done = rep.Next, stillVerified(p.verified, rep.Verified), rep.Done
	}
	if !p.skipped { // otherwise the group stays due, as it does if the report fails
		_ = l.reportScrub(&wire.ReportScrub{Group: p.group, Next: p.next, Done: true, Verified: p.verified})
	}
	return true
}

// scrubFrom scrubs the group at full speed from a chunk on, for as long as more returns true. It
// fails only if it has made no progress. The result has no counts.
func (t *seat) scrubFrom(from wire.ChunkKey, counts *scrubCounts, more func() bool) (*wire.ScrubProgress, error) {
	l, g := t.l, &groupScrub{t: t, counts: counts, listed: from}
	handled := func() uint64 { return counts.chunks.Load() + counts.skipped.Load() }
	before := handled()
	for {
		err := g.stepOrSkip()
		if err = cmp.Or(err, l.ctx.Err()); err != nil && handled() == before {
			return nil, err
		}
		if err != nil || g.done() || !more() {
			return &wire.ScrubProgress{Next: g.cursor(), Done: g.done(), Verified: g.verified}, nil
		}
	}
}

// stepOrSkip verifies the next chunks. It skips those that it repeatedly cannot compare.
func (g *groupScrub) stepOrSkip() error {
	l := g.t.l
	for tries := 1; ; tries++ {
		err := g.step(scrubParallel)
		if !errors.Is(err, errNotCompared) || l.ctx.Err() != nil {
			return err
		}
		if tries == scrubTries {
			g.counts.skipped.Add(uint64(g.failed))
			g.drop(g.failed)
			return nil
		}
		l.s.sleep(l.ctx, retryMax)
	}
}

// isPrimary reports whether this is the group's primary. It need not be serving.
func (t *seat) isPrimary() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Primary()
}

// isScrubbedHere reports whether this is the group's primary or has just handed over that role, and
// whether a disk is in sync. Disk 0 means any.
func (t *seat) isScrubbedHere(d ashlar.DiskID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	i := cfg.Index(d)
	justYielded := t.yielded != 0 && t.l.s.clk.Now().Sub(t.yielded) < scrubOverlap*t.l.every
	return (t.sm.Primary() || justYielded) && (d == 0 || i >= 0 && cfg.Members[i].State == ashlar.InSync)
}
