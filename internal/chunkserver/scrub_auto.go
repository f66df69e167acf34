package chunkserver

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Each disk scrubs the groups that it leads, one chunk at a time. The masters choose the group and
// keep the cursor, so the scrub continues after a restart and under another primary.

const (
	// scrubIdle is the number of lease renewals after which an idle disk asks for work again.
	scrubIdle = 10
	// scrubTurn is the number of lease renewals after which a disk records its cursor. A restart
	// repeats at most this much work, and new settings take this long to apply.
	scrubTurn = 20
	// scrubChunkCost is the least that a chunk counts against the bandwidth. It stands for the seeks
	// that even a tiny file needs.
	scrubChunkCost = 256 << 10
)

// autoScrub is the automatic scrub of one disk. One goroutine uses it.
type autoScrub struct {
	l *life
	d *disk
	// walk and pass are kept between turns, so that a large group is not listed again for each.
	walk *groupScrub
	pass uint64
}

// scrubLoop runs the automatic scrub of a disk until the life ends.
func (l *life) scrubLoop(d *disk) {
	a := &autoScrub{l: l, d: d}
	for worked := false; d.failed() == nil; worked = a.turn() {
		if !worked {
			a.walk = nil
			l.s.sleep(l.ctx, scrubIdle*l.every)
		}
		if l.ctx.Err() != nil {
			return
		}
	}
}

// turn asks for a task, works on it for a while and records the progress. It returns false if there
// was no task or the work failed.
func (a *autoScrub) turn() bool {
	l := a.l
	var task wire.ScrubTask
	// A leader of an older release refuses the request. Then nothing is scrubbed automatically.
	if err := l.s.cfg.Leader.Call(l.ctx, &wire.NextScrub{Session: l.session, Disk: a.d.number()}, &task); err != nil || task.Group == 0 {
		return false
	}
	t := l.find(a.d.number(), task.Group)
	if t == nil {
		return false
	}
	if a.walk == nil || a.walk.t != t || a.pass != task.Pass || a.walk.cursor() != task.From {
		a.walk, a.pass = &groupScrub{t: t, listed: task.From}, task.Pass
	}
	g := a.walk
	g.counts, g.named = &scrubCounts{}, 0
	err := a.work(task.Bandwidth)
	l.logDamage(fmt.Sprintf("of pg %d", t.group), &g.counts.tally)
	if err != nil {
		l.s.log.Debug("the automatic scrub of a placement group was interrupted", "group", t.group, "err", err)
	}
	if !g.done() && g.counts.chunks.Load() == 0 {
		return false
	}
	progress := &wire.ReportScrub{Group: t.group, Pass: task.Pass, Next: g.cursor(), Done: g.done(), Verified: g.verified}
	return l.reportScrub(progress) == nil && err == nil
}

// work verifies chunks until the group or the turn ends. It yields to clients before each chunk.
func (a *autoScrub) work(bandwidth uint64) error {
	l, g := a.l, a.walk
	end := l.s.clk.Now().Add(scrubTurn * l.every)
	for !g.done() && l.s.clk.Now().Before(end) && l.ctx.Err() == nil {
		a.d.letClients(l.ctx)
		began, before := l.s.clk.Now(), g.counts.bytes.Load()
		if err := g.step(1); err != nil {
			return err
		}
		cost := max(g.counts.bytes.Load()-before, scrubChunkCost)
		if wait := time.Duration(cost*uint64(time.Second)/max(bandwidth, 1)) - l.s.clk.Now().Sub(began); wait > 0 {
			l.s.sleep(l.ctx, wait)
		}
	}
	return l.ctx.Err()
}
