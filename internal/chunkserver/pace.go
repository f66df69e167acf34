package chunkserver

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// paceStart is the rate that copying begins with, bytes a second, and
	// paceLeast what clients can not press it below: repair goes on.
	paceStart = 8 << 20
	paceLeast = 4 << 20
	// paceLeastRotational replaces paceLeast on a hard disk. There a single seek for a copy doubles
	// the latency of a client, so a few requests a second keep the pace at its minimum. At this rate,
	// 64 disks rebuild 16 TB in three hours.
	paceLeastRotational = 24 << 20
	paceEvery           = 100 * time.Millisecond
	// After paceQuiet without a copy, the clients' latency counts as the idle latency.
	paceQuiet = time.Second
	// paceSlower limits the clients' mean latency during a copy, as a multiple of the idle latency.
	// It keeps their 99th percentile below three times its idle value.
	paceSlower = 1.75
)

// pace is the adaptive rate limit of the copies from one disk. It falls when the latency of the
// disk's client requests rises, and grows when it does not.
//
// mu is a leaf.
type pace struct {
	mu     sync.Mutex
	quiet  float64 // average of what clients wait without copying, ns; 0 unknown
	busy   float64 // and now
	served int     // since the last look
	rate   float64 // bytes a second
	most   float64 // that any pool may have since copying began
	copied clock.Time
	looked clock.Time
	next   clock.Time // when the bytes taken so far are paid for

	rotational bool
}

// setRotational notes that the disk is a hard disk.
func (p *pace) setRotational() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotational = true
}

// waited notes what a client has waited.
func (p *pace) waited(now clock.Time, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rate == 0 || now.Sub(p.copied) > paceQuiet {
		if p.quiet == 0 {
			p.quiet = float64(took)
		}
		p.quiet += (float64(took) - p.quiet) / 256
		p.busy = p.quiet
		return
	}
	p.busy += (float64(took) - p.busy) / 16
	p.served++
}

// take returns how long to wait before copying n more bytes for a pool with the bandwidth most.
func (p *pace) take(now clock.Time, n int, most uint64) (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wait, p.next = schedule(now, p.next, n, p.limit(now, most))
	return wait
}

// limit returns the current rate in bytes per second. The node's budget enforces the bandwidth most
// of a slow pool, which must not delay the other pools on the disk. p.mu must be held.
func (p *pace) limit(now clock.Time, most uint64) uint64 {
	if p.rate == 0 || now.Sub(p.copied) > paceQuiet { // copying begins
		p.rate, p.most, p.looked, p.served, p.busy = paceStart, 0, now, 0, p.quiet
	}
	least := float64(paceLeast)
	if p.rotational {
		least = paceLeastRotational
	}
	p.most = max(p.most, float64(most), least)
	p.copied = now
	if now.Sub(p.looked) >= paceEvery {
		switch {
		case p.served == 0 || p.quiet == 0:
			p.rate *= 1.5
		case p.busy > paceSlower*p.quiet:
			p.rate *= 0.7
		default:
			p.rate *= 1.1
		}
		p.looked, p.served = now, 0
	}
	p.rate = min(max(p.rate, least), p.most)
	return uint64(p.rate)
}
