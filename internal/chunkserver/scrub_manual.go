package chunkserver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// scrubParallel is the number of chunks that a manual scrub verifies at a time.
	scrubParallel = 4
	// scrubTries is how often a manual scrub tries a step, a second apart.
	scrubTries = 4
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

// scrub scrubs the groups that this chunkserver leads. Unless only is 0, it skips the groups that
// have no in-sync replica on that disk.
func (l *life) scrub(only ashlar.DiskID) {
	counts := &l.s.scrub.scrubCounts
	seats := slices.DeleteFunc(l.all(), func(t *seat) bool {
		return t.d.failed() != nil || !t.isPrimaryWith(only)
	})
	slices.SortFunc(seats, func(a, b *seat) int { return cmp.Compare(a.group, b.group) })
	for _, t := range seats {
		totals, _ := t.d.store.Totals(t.group) // too low during a rebuild of the catalog
		counts.total.Add(totals.Chunks)
	}
	for _, t := range seats {
		if g := (&groupScrub{t: t, counts: counts}); g.runToEnd() {
			_ = g.report(0) // it logs the error, and the group stays due
		}
	}
	if l.ctx.Err() == nil {
		l.s.scrub.passes.Add(1)
	}
}

// runToEnd scrubs the rest of the group. It returns false if it had to skip chunks.
func (g *groupScrub) runToEnd() (complete bool) {
	l := g.t.l
	complete = true
	for tries := 0; !g.done(); {
		if l.ctx.Err() != nil {
			return false
		}
		err := g.step(scrubParallel)
		switch tries++; {
		case err == nil:
			tries = 0
		case tries < scrubTries:
			l.s.sleep(l.ctx, retryMax)
		case g.failed > 0:
			g.counts.skipped.Add(uint64(g.failed))
			g.drop(g.failed)
			complete, tries = false, 0
		default:
			l.s.log.Warn("cannot finish the scrub of a placement group", "group", g.t.group, "disk", g.t.d.path, "err", err)
			g.counts.skipped.Add(uint64(max(1, len(g.page))))
			return false
		}
	}
	return complete
}

// isPrimaryWith reports whether this is the group's primary, and a disk is in sync. Disk 0 means any.
// The primary need not be serving: it pauses briefly whenever the epoch is renewed.
func (t *seat) isPrimaryWith(d ashlar.DiskID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	i := cfg.Index(d)
	return t.sm.Primary() && (d == 0 || i >= 0 && cfg.Members[i].State == ashlar.InSync)
}
