package tier

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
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

// Throttle limits the new data of a nearly full disk to the rate at which the disk's worker encodes.
type Throttle struct {
	clk   clock.Clock
	usage func() chunkstore.Usage

	backlog   atomic.Bool  // the worker has chunks to encode now
	encodable atomic.Bool  // it will have, once they are idle
	released  atomic.Int64 // the clock.Time of the last release on the disk, or 0

	mu      sync.Mutex
	balance int64         // bytes that may be written
	changed chan struct{} // closed and replaced when a write may continue

	fullSince, lastFull clock.Time // see FreesSpace
}

func (t *Throttle) init(clk clock.Clock, usage func() chunkstore.Usage) {
	t.clk, t.usage, t.changed = clk, usage, make(chan struct{})
}

func (t *Throttle) exceeds(percent uint64) bool {
	u := t.usage()
	return u.Total > u.Reserve && u.Free < (u.Total-u.Reserve)/100*(100-percent)
}

func (t *Throttle) isShort() bool { return t.exceeds(shortPercent) }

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

// FreesSpace is called for a write that does not fit. It reports whether encoding may free space on the replicas soon.
// Other primaries may have to do that, so the first such writes always wait.
func (t *Throttle) FreesSpace() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clk.Now()
	if t.lastFull == 0 || now.Sub(t.lastFull) > fullMemory {
		t.fullSince = now
	}
	t.lastFull = now
	return t.encodable.Load() || now.Sub(max(t.fullSince, clock.Time(t.released.Load()))) < releaseWindow
}

// NoteRelease notes that the disk has freed the blocks of a chunk, for any primary.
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
