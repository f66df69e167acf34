package scrub

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// idleRenewals is the number of lease renewals after which an idle disk asks for work again.
	idleRenewals = 10
	// turnRenewals is the number of lease renewals after which a disk records its cursor. A restart
	// repeats at most this much work, and new settings take this long to apply.
	turnRenewals = 20
	// ChunkCost is the least that a chunk counts against the bandwidth, in bytes. It stands for the
	// seeks that even a tiny file needs.
	ChunkCost = 256 << 10
)

// RunAutomatic scrubs the groups that a disk leads, one chunk at a time, until ctx ends or the disk
// fails. The masters choose the group and keep the cursor, so the scrub continues after a restart and
// under another primary.
func (n *Node) RunAutomatic(ctx context.Context, disk ashlar.DiskID, failed func() error) {
	for worked := false; failed() == nil && ctx.Err() == nil; worked = n.automaticTurn(ctx, disk) {
		if !worked && !clock.Sleep(ctx, n.Clock, idleRenewals*n.Renewal) {
			return
		}
	}
}

// automaticTurn asks for a task, works on it for a while and records the progress. It returns false if
// there was no task or the work failed.
func (n *Node) automaticTurn(ctx context.Context, disk ashlar.DiskID) bool {
	var task wire.ScrubTask
	// A leader before 0.7.0 refuses the request. Then nothing is scrubbed automatically.
	if err := n.CallLeader(ctx, &wire.NextScrub{Session: n.Session, Disk: disk}, &task); err != nil || task.Group == 0 {
		return false
	}
	g := n.Primary(task.Group)
	if g == nil {
		return false
	}
	p := g.Tracker().resume(n, g, task.Pass, task.From, new(counts))
	defer g.Tracker().suspend(p)
	err := p.runThrottled(ctx, task.Bandwidth)
	n.logDamage(fmt.Sprintf("of pg %d", task.Group), p.counts)
	if err != nil {
		n.Log.Debug("the automatic scrub of a placement group was interrupted", "group", task.Group, "err", err)
	}
	if !p.done && p.counts.handled() == 0 {
		return false
	}
	progress := &wire.ReportScrub{Group: task.Group, Pass: task.Pass, Next: p.cursor.position(), Done: p.done, Verified: p.verified}
	return n.report(ctx, progress) == nil && err == nil
}

// runThrottled verifies chunks until the pass or the turn ends. It yields to clients before each chunk.
func (p *pass) runThrottled(ctx context.Context, bandwidth uint64) error {
	clk := p.node.Clock
	for end := clk.Now().Add(turnRenewals * p.node.Renewal); clk.Now().Before(end) && ctx.Err() == nil && !p.done; {
		p.group.YieldToClients(ctx)
		began, before := clk.Now(), p.counts.bytes.Load()
		if err := p.step(ctx, 1); err != nil || p.done && p.counts.handled() > 0 {
			return err
		}
		cost := max(p.counts.bytes.Load()-before, ChunkCost) // an empty group costs as much as one chunk
		if wait := time.Duration(cost*uint64(time.Second)/max(bandwidth, 1)) - clk.Now().Sub(began); wait > 0 {
			clock.Sleep(ctx, clk, wait)
		}
	}
	return ctx.Err()
}
