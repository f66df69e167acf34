// Package usage reports what uses the space: directories, owners, images, snapshots and the trash.
//
// Nothing is stored or counted while files change. A request makes the leader scan the metadata and
// ask the primaries for the stored data. The leader keeps the result in memory for the rest of its term.
// See docs/internals/protocol/layers.md.
package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// answerWait is how long a request waits for a measurement.
	answerWait = 700 * time.Millisecond
	// After a measurement, requests start no other for restFactor times its duration, and at least for restMin.
	restFactor = 10
	restMin    = time.Second
)

// reporter serves the requests, and runs one measurement at a time.
type reporter struct {
	l       leader.Leader
	term    *leader.Term
	measure measureFunc
	pool    pool

	mu sync.Mutex
	// Measurements have consecutive numbers. The term is in their upper half.
	started, ended, wanted uint64
	began, due             clock.Time    // of the last measurement, and of the next one
	took                   time.Duration // by the last measurement that has ended
	end                    chan struct{} // is closed when the last measurement ends
	err                    error         // of the last measurement that has ended
	shown, running         *census
}

// New returns the feature for one term.
func New(l leader.Leader) leader.Feature {
	all, pools := newReporter(l, askPrimary(l), pool{}), &poolReporters{l: l, measure: askPrimary(l)}
	return leader.Feature{Operations: []leader.Operation{
		{Request: &wire.GetUsage{}, Serve: all.getUsage},
		{Request: &wire.GetPoolUsage{}, Serve: pools.getPoolUsage},
	}}
}

func newReporter(l leader.Leader, measure measureFunc, p pool) *reporter {
	f := &reporter{l: l, term: l.Term(), measure: measure, pool: p, due: l.Term().Began}
	f.started, f.ended = f.first()-1, f.first()-1
	return f
}

// first returns the number of the term's first measurement.
func (f *reporter) first() uint64 { return f.term.Number<<32 + 1 }

// getUsage serves wire.GetUsage.
func (f *reporter) getUsage(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.GetUsage)
	q, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (*query, error) { return resolve(tx, m) })
	if err != nil {
		return nil, err
	}
	await, end, wait := f.request(m)
	if wait > 0 {
		if err := f.l.Wait(ctx, end, wait); err != nil {
			return nil, err
		}
	}
	f.mu.Lock()
	shown, running, err := f.shown, f.running, f.err
	if await <= f.ended {
		await = 0
	}
	f.mu.Unlock()
	if err != nil && await == 0 {
		return nil, fmt.Errorf("cannot measure the used space: %w", err)
	}
	u, err := leader.Query(f.l, func(tx meta.Tx) (*report.Usage, error) { return q.report(tx, shown) })
	if err != nil {
		return nil, err
	}
	u.Age = f.term.Clock.Now().Sub(shown.began).Seconds()
	if u.Measuring = running != nil; u.Measuring {
		u.Percent = int(running.percent.Load())
	}
	reply := &wire.UsageReply{Await: await}
	reply.JSON, err = json.Marshal(u)
	return reply, err
}

// request starts a measurement if one is needed. It returns the number of the measurement that the
// client insists on, if any, and how long the reply should wait for end.
func (f *reporter) request(m *wire.GetUsage) (await uint64, end <-chan struct{}, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.term.Clock.Now()
	switch {
	case m.Refresh:
		await = f.started + 1
	case m.Await != 0: // it may come from another leader
		await = min(max(m.Await, f.first()), f.started+1)
	case f.running == nil && !now.Before(f.due):
		f.wanted = f.started + 1
	}
	f.wanted = max(f.wanted, await)
	f.startWanted()
	switch {
	case await > f.ended:
		wait = answerWait
	case f.running != nil && f.took < answerWait:
		wait = answerWait - now.Sub(f.began)
	}
	return await, f.end, wait
}

// startWanted starts the next measurement if one is wanted and none is running. f.mu must be held.
func (f *reporter) startWanted() {
	if f.running != nil || f.wanted <= f.started {
		return
	}
	f.started++
	f.began, f.end, f.running = f.term.Clock.Now(), make(chan struct{}), newCensus(f.term, f.pool)
	c, preview := f.running, f.started == f.first()
	if preview {
		f.shown = c
	}
	f.l.Go(func() { f.run(c, preview) })
}

// run makes a measurement. With preview, it first counts only the logical sizes, which is much faster.
func (f *reporter) run(c *census, preview bool) {
	var err error
	if preview {
		err = takeCensus(f.l, c, nil)
		c = newCensus(f.term, f.pool)
		f.mu.Lock()
		f.running = c
		f.mu.Unlock()
	}
	if err == nil {
		err = takeCensus(f.l, c, f.measure)
	}
	f.term.LogFailure("cannot measure the used space", err)

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err = err; err == nil {
		f.shown = c
	} else if f.term.Context.Err() != nil {
		f.err = leader.ErrTermEnded
	}
	now := f.term.Clock.Now()
	f.ended, f.running, f.took = f.started, nil, now.Sub(f.began)
	f.due = now.Add(max(restMin, restFactor*f.took))
	close(f.end)
	f.startWanted()
}
