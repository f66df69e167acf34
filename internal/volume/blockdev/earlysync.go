package blockdev

import "sync"

// A database flushes after every write to its log. Once a device shows this pattern, it sends the writes
// with wire.WriteSync. The flush then finds no dirty group, which saves two of four round trips.
// Durability does not depend on the prediction: every other write marks its groups as dirty.
//
// Only concurrent writes qualify. Consecutive writes would each wait for the disk, and one flush waits once.
const (
	// earlySyncAfter is how many flushes in a row must each follow one small batch of writes.
	earlySyncAfter = 4
	// batchWritesMax and batchBytesMax limit such a batch, and so the cost of a wrong prediction.
	batchWritesMax = 4
	batchBytesMax  = 1 << 20
)

// flushPattern predicts whether a flush will follow a write. It does not see writes with FUA.
type flushPattern struct {
	mu       sync.Mutex
	inFlight int
	writes   int  // in the batch since the last flush
	bytes    int  // likewise
	broken   bool // the changes since the last flush are not one small batch
	streak   int  // flushes in a row that followed one small batch, at most earlySyncAfter
}

// beginWrite notes a write of n bytes, and reports whether to sync it early. endWrite must follow.
func (p *flushPattern) beginWrite(n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if consecutive := p.writes > 0 && p.inFlight == 0; consecutive || p.writes == batchWritesMax || n > batchBytesMax-p.bytes {
		p.broken = true
	} else {
		p.writes, p.bytes = p.writes+1, p.bytes+n
	}
	p.inFlight++
	return !p.broken && p.streak == earlySyncAfter
}

func (p *flushPattern) endWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight--
}

// discarded notes a discard, after which the flush must go to the chunkservers anyway.
func (p *flushPattern) discarded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = true
}

// flushed notes the start of a flush.
func (p *flushPattern) flushed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.broken {
		p.streak = 0
	} else if p.writes > 0 {
		p.streak = min(p.streak+1, earlySyncAfter)
	}
	p.writes, p.bytes, p.broken = 0, 0, false
}
