package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Repair has two budgets. The node's budget is the pool's repair bandwidth, and protects the network.
// Each disk also has a pace, which protects the clients of that disk. A busy disk therefore does not
// slow down the copies from the node's other disks.

// A copy waits for a moment in which its disk serves no client. It checks every clientsLook and
// waits for at most clientsFirst, so that repair continues under any load.
const (
	clientsLook  = time.Millisecond
	clientsFirst = 20 * time.Millisecond
)

// budget spreads the bytes that a server sends for repair over time, at the
// rate of the pool they are for.
type budget struct {
	clk  clock.Clock
	rate uint64 // bytes a second, of pools that set none

	mu    sync.Mutex
	rules map[uint32]wire.PoolRule
	next  clock.Time // when what was taken so far is paid for
	// own is next of each pool that sets a rate: a low one holds up no other pool.
	own map[uint32]clock.Time
}

func newBudget(clk clock.Clock, rate uint64) *budget {
	return &budget{clk: clk, rate: rate, own: map[uint32]clock.Time{}}
}

// set takes the rules of the pools.
func (b *budget) set(rules map[uint32]wire.PoolRule) {
	b.mu.Lock()
	b.rules = rules
	b.mu.Unlock()
}

// take returns how long to wait before sending n more bytes for a pool, and
// whether it is paused, in which case nothing was taken.
func (b *budget) take(pool uint32, n int) (wait time.Duration, paused bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	rule := b.rules[pool]
	if rule.Paused {
		return 0, true
	}
	now := b.clk.Now()
	pay := func(next clock.Time, rate uint64) clock.Time {
		wait, next = schedule(now, next, n, rate)
		return next
	}
	if rule.RepairBytes > 0 {
		b.own[pool] = pay(b.own[pool], rule.RepairBytes)
	} else {
		b.next = pay(b.next, b.rate)
	}
	return wait, false
}

// bandwidth returns the repair bandwidth of a pool in bytes per second.
func (b *budget) bandwidth(pool uint32) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.rules[pool].RepairBytes, b.rate)
}

// schedule adds n bytes to a rate limiter that is busy until next. It returns how long the bytes must
// wait, and until when the limiter is busy with them.
func schedule(now, next clock.Time, n int, rate uint64) (time.Duration, clock.Time) {
	if next.Before(now) {
		next = now
	}
	return next.Sub(now), next.Add(time.Duration(uint64(n) * uint64(time.Second) / max(rate, 1)))
}

// letClients waits until the disk serves no client, or for clientsFirst.
func (d *disk) letClients(ctx context.Context) {
	for waited := time.Duration(0); waited < clientsFirst && d.serving.Load() > 0 && ctx.Err() == nil; waited += clientsLook {
		d.s.sleep(ctx, clientsLook)
	}
}

// serveClient records that the disk serves a client request, until done is called.
func (d *disk) serveClient() (done func()) {
	began := d.s.clk.Now()
	d.serving.Add(1)
	return func() {
		d.serving.Add(-1)
		now := d.s.clk.Now()
		d.pace.waited(now, now.Sub(began))
	}
}

// serveClient is disk.serveClient for the disk that serves a group, if the node has the group.
func (l *incarnation) serveClient(g ashlar.PGID) (done func()) {
	if t := l.primary(g); t != nil {
		return t.d.serveClient()
	}
	return func() {}
}

// errPaused says that nothing may be sent for a pool now.
var errPaused = ashlar.E("repair", ashlar.NotReady, "", errors.New("repair of the pool is paused; `ashlar repair resume` resumes it"))

// spend waits until n bytes of a pool may be copied from the disk. It is called with no range
// locked, so that no client waits with it.
func (d *disk) spend(ctx context.Context, pool uint32, n int) error {
	s := d.s
	wait, paused := s.budget.take(pool, n)
	if paused {
		return errPaused
	}
	if wait = max(wait, d.pace.take(s.clk.Now(), n, s.budget.bandwidth(pool))); wait > 0 {
		s.sleep(ctx, wait)
	}
	d.letClients(ctx)
	return ctx.Err()
}
