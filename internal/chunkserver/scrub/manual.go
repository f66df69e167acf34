package scrub

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// Parallel is the number of chunks that a manual scrub verifies at a time.
	Parallel = 4
	// retryPause is the time between two attempts at a chunk or group.
	retryPause = time.Second
	// firstTries is how often a chunk is tried in one epoch before it is skipped. laterTries applies
	// once the pass has skipped a chunk.
	firstTries, laterTries = 10, 2
	// timeoutRenewals is the number of lease renewals for which a manual scrub waits if none of its
	// remaining groups is available.
	timeoutRenewals = 60
)

// Manual runs the manual scrubs of a chunkserver, one at a time and at full speed. The zero value is
// ready to use.
type Manual struct {
	mu       sync.Mutex
	running  bool
	requests []Request // of the running or last scrub, one per subject
	finished uint64    // number of scrubs
	total    uint64    // an estimate of the chunks
	counts   counts
}

// Request describes a manual scrub.
type Request struct {
	By      wire.Actor
	Subject string // for the event log, such as "of disk 3"
	// Groups returns the groups to scrub, each with an estimate of its chunks.
	Groups func() map[ashlar.PGID]uint64
	Shards Shards
}

// Shards is the scrub of the shards on the node's own disks. Each shard counts as a chunk.
type Shards struct {
	Count uint64 // an estimate
	// Run verifies the shards, and calls done for each. It may be nil.
	Run func(ctx context.Context, done func(r Result, skipped bool))
}

// Start begins a scrub, or adds the request's groups to the running scrub. spawn starts a goroutine, or
// returns false.
func (m *Manual) Start(ctx context.Context, n *Node, r Request, spawn func(func()) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running {
		m.total, m.counts, m.requests = 0, counts{}, nil
		m.running = spawn(func() { m.serve(ctx, n) })
	}
	if !slices.ContainsFunc(m.requests, func(q Request) bool { return q.Subject == r.Subject }) {
		m.requests = append(m.requests, r)
		n.LogEvent(r.By, r.Subject+" started")
	}
}

// serve scrubs the groups of all requests, each group once.
func (m *Manual) serve(ctx context.Context, n *Node) {
	var subjects []string
	planned := map[ashlar.PGID]uint64{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := 0; i < len(m.requests) && ctx.Err() == nil; i++ {
		r := m.requests[i]
		m.mu.Unlock()
		groups := r.Groups()
		for id := range planned {
			delete(groups, id)
		}
		maps.Copy(planned, groups)
		m.run(ctx, n, m.plan(groups, r.Shards.Count))
		if r.Shards.Run != nil {
			r.Shards.Run(ctx, m.counts.addShard)
		}
		subjects = append(subjects, r.Subject)
		m.mu.Lock()
	}
	n.logDamage(strings.Join(subjects, " and "), &m.counts)
	if m.running = false; ctx.Err() == nil {
		m.finished++
	}
}

// Progress describes the running or last scrub.
func (m *Manual) Progress() *wire.ScrubReply {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &m.counts
	return &wire.ScrubReply{
		Running: m.running, Passes: m.finished, Chunks: c.chunks.Load(), Total: max(m.total, c.chunks.Load()),
		Bytes: c.bytes.Load(), Repaired: c.repaired.Load(), Damaged: c.damaged.Load(), Skipped: c.skipped.Load(),
	}
}

// pendingGroup is a group that a manual scrub has not finished.
type pendingGroup struct {
	id       ashlar.PGID
	next     wire.ChunkKey   // the first chunk that is not verified yet
	verified []ashlar.DiskID // as in pass
	left     uint64          // an estimate of the chunks from next on
	skipped  bool            // some chunks could not be compared
	err      error           // why the last attempt ended early
}

func (m *Manual) plan(groups map[ashlar.PGID]uint64, shards uint64) (pending []*pendingGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total += shards
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		m.total += groups[id]
		pending = append(pending, &pendingGroup{id: id, left: groups[id]})
	}
	return pending
}

// run scrubs groups. A group that is interrupted continues after the others.
func (m *Manual) run(ctx context.Context, n *Node, pending []*pendingGroup) {
	var deadline clock.Time
	for first := true; len(pending) > 0 && (first || n.Clock.Now().Before(deadline)); first = false {
		if !first {
			clock.Sleep(ctx, n.Clock, retryPause)
		}
		before := m.counts.chunks.Load()
		pending = slices.DeleteFunc(pending, func(g *pendingGroup) bool { return g.finish(ctx, n, &m.counts) })
		if ctx.Err() != nil {
			return
		}
		if first || m.counts.chunks.Load() > before {
			deadline = n.Clock.Now().Add(timeoutRenewals * n.Renewal)
		}
	}
	for _, g := range pending {
		n.Log.Warn("cannot finish the scrub of a placement group", "group", g.id, "err", g.err)
		m.counts.skipped.Add(max(1, g.left))
	}
}

// finish scrubs the rest of the group. It returns false if it was interrupted.
func (g *pendingGroup) finish(ctx context.Context, n *Node, c *counts) bool {
	for done := false; !done; {
		handled, skipped := c.handled(), c.skipped.Load()
		progress, err := n.runOnPrimary(ctx, g.id, g.next, c)
		if g.err = err; err != nil {
			return errors.Is(err, errGroupDeleted)
		}
		g.left -= min(g.left, c.handled()-handled)
		g.skipped = g.skipped || c.skipped.Load() > skipped
		g.next, g.verified, done = progress.Next, stillVerified(g.verified, progress.Verified), progress.Done
	}
	if !g.skipped { // otherwise the group stays due, as it does if the report fails
		_ = n.report(ctx, &wire.ReportScrub{Group: g.id, Next: g.next, Done: true, Verified: g.verified})
	}
	return true
}

// Verify scrubs one group on its primary, and returns when every chunk was compared.
func (n *Node) Verify(ctx context.Context, group ashlar.PGID) error {
	var c counts
	for g := (&pendingGroup{id: group}); ctx.Err() == nil; clock.Sleep(ctx, n.Clock, retryPause) {
		handled := c.handled()
		switch finished := g.finish(ctx, n, &c); {
		case finished && !g.skipped:
			return nil
		case finished:
			return errNotCompared
		case c.handled() == handled:
			return g.err
		}
	}
	return ctx.Err()
}

// runLocally scrubs a group at full speed from a chunk on, for as long as more returns true. It fails
// only if it has made no progress. The result has no counts.
func (n *Node) runLocally(ctx context.Context, g Group, from wire.ChunkKey, c *counts, more func() bool) (*wire.ScrubProgress, error) {
	p := g.Tracker().resume(n, g, manualPass, from, c)
	defer g.Tracker().suspend(p)
	for before := c.handled(); ; {
		err := cmp.Or(p.stepOrSkip(ctx), ctx.Err())
		if err != nil && c.handled() == before {
			return nil, err
		}
		if err != nil || p.done || !more() {
			return &wire.ScrubProgress{Next: p.cursor.position(), Done: p.done, Verified: p.verified}, nil
		}
	}
}

// stepOrSkip verifies the next chunks. It skips a chunk that it repeatedly cannot compare.
func (p *pass) stepOrSkip(ctx context.Context) error {
	for tries := 1; ; tries++ {
		err := p.step(ctx, Parallel)
		if !errors.Is(err, errNotCompared) || ctx.Err() != nil {
			return err
		}
		if tries == firstTries || p.skipped && tries == laterTries {
			p.node.Log.Warn("cannot scrub a chunk; skipping it", "group", p.group.ID(), "layer", p.page[0].Layer, "index", p.page[0].Index, "err", err)
			p.counts.skipped.Add(1)
			p.skipped = true
			p.pop()
			return nil
		}
		clock.Sleep(ctx, p.node.Clock, retryPause)
	}
}
