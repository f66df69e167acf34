package tier

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// From shortPercent of a disk's usage on, chunks are encoded regardless of their age. From throttlePercent on,
	// new data waits for the encoding.
	shortPercent    = 70
	throttlePercent = 85
	// creditMax is the most that may be written in a burst, in bytes.
	creditMax = ashlar.ChunkSizeMax
	// throttleWait is how long a write waits before the client must repeat it.
	throttleWait = time.Second
	// releaseWindow is how long after a release a disk counts as gaining space.
	releaseWindow = 10 * time.Second
	// fullMemory is how long after a refused write a disk still counts as having been full since the first.
	fullMemory = time.Minute
)

// ErrBacklog makes a client repeat a write that has to wait for the encoding of other data.
var ErrBacklog = ashlar.E("write", ashlar.Overloaded, "", errors.New("the replicas are nearly full, and new data waits for the encoding of older data"))

// Space is a measurement of a disk, in bytes. It excludes the disk's reserve.
type Space struct {
	Total, Free uint64
	// Retired is the size of the retired shards. They count as free, because they are removed when the disk needs their space.
	Retired uint64
}

// Throttle limits the new data of a nearly full disk to the rate at which the disk's worker encodes.
type Throttle struct {
	clk   clock.Clock
	space atomic.Pointer[Space]

	backlog   atomic.Bool  // the worker has chunks to encode now
	encodable atomic.Bool  // it will have, once they are idle
	released  atomic.Int64 // the clock.Time of the last release on the disk, or 0

	mu      sync.Mutex
	balance int64         // bytes that may be written
	changed chan struct{} // closed and replaced when a write may continue

	fullSince, lastFull clock.Time // see FreesSpace
	shortUntil          clock.Time // the disk counts as short of space until then, whatever its usage
}

func (t *Throttle) init(clk clock.Clock) {
	t.clk, t.changed = clk, make(chan struct{})
	t.space.Store(new(Space))
}

// SetSpace replaces the measurement of the disk. Before the first call, the disk counts as empty.
func (t *Throttle) SetSpace(s Space) {
	if s.Retired < t.space.Swap(&s).Retired {
		t.NoteRelease()
	}
}

func (t *Throttle) exceeds(percent uint64) bool {
	s := t.space.Load()
	return s.Free+s.Retired < s.Total/100*(100-percent)
}

// isShort reports whether chunks are encoded regardless of their age.
func (t *Throttle) isShort() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.exceeds(shortPercent) || t.shortUntil != 0 && t.clk.Now().Before(t.shortUntil)
}

// Active reports whether Wait may wait.
func (t *Throttle) Active() bool { return t.backlog.Load() && t.exceeds(throttlePercent) }

// Wait returns when a write of new data may begin. It fails with ErrBacklog if that takes too long.
func (t *Throttle) Wait(ctx context.Context, bytes uint32) error {
	late := make(chan struct{})
	defer t.clk.AfterFunc(throttleWait, func() { close(late) })()
	for {
		t.mu.Lock()
		active, changed := t.Active(), t.changed
		admitted := !active || t.balance > 0
		if active && admitted {
			t.balance -= int64(bytes)
		}
		if t.mu.Unlock(); admitted {
			return nil
		}
		select {
		case <-changed:
		case <-late:
			return ErrBacklog
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// FreesSpace is called for a write that does not fit. It reports whether encoding or the removal of retired shards may
// free space on the replicas soon. Other primaries may have to do that, so the first such writes always wait.
// hasTier says that the chunks of the write's pool are encoded.
func (t *Throttle) FreesSpace(hasTier bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clk.Now()
	if t.lastFull == 0 || now.Sub(t.lastFull) > fullMemory {
		t.fullSince = now
	}
	t.lastFull = now
	if now.Sub(max(t.fullSince, clock.Time(t.released.Load()))) < releaseWindow {
		return true
	}
	if !hasTier || !t.encodable.Load() {
		return false
	}
	// The usage may not call for encoding: another replica's disk may be full, or retired shards may be stuck.
	t.shortUntil = now.Add(fullMemory)
	return true
}

// NoteRelease notes that the disk has freed blocks or shards, for any primary.
func (t *Throttle) NoteRelease() { t.released.Store(int64(t.clk.Now())) }

func (t *Throttle) credit(bytes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.balance = min(t.balance+int64(bytes), creditMax)
	t.wake()
}

func (t *Throttle) setWork(backlog, encodable bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.encodable.Store(encodable); t.backlog.Swap(backlog) && !backlog {
		t.wake()
	}
}

// wake needs t.mu.
func (t *Throttle) wake() {
	close(t.changed)
	t.changed = make(chan struct{})
}
