package masterconn

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
)

// Window numbers the requests of a session, so that each takes effect once,
// and knows the lowest that is unanswered (I-3, I-7). At most Size numbers are
// unanswered at any time.
type Window struct {
	size    uint64
	expired <-chan struct{}

	mu       sync.Mutex
	next     uint64          // to be given out
	lowest   uint64          // every one below is finished
	finished map[uint64]bool // those at or above lowest that are too
	moved    chan struct{}   // closed when lowest rises; nil unless a caller has waited
}

// NewWindow returns a window of a session whose expiry closes expired.
func NewWindow(size uint64, expired <-chan struct{}) *Window {
	return &Window{size: size, expired: expired, next: 1, lowest: 1, finished: map[uint64]bool{}}
}

// Begin gives out a number, waiting while too many are unanswered. It returns
// 0 and no error if the session has expired meanwhile.
func (w *Window) Begin(ctx context.Context) (uint64, error) { return w.BeginAfter(ctx, 0) }

// BeginAfter is Begin, but also waits until all numbers up to finished are finished.
func (w *Window) BeginAfter(ctx context.Context, finished uint64) (uint64, error) {
	for {
		w.mu.Lock()
		if w.next-w.lowest < w.size && w.lowest > finished {
			seq := w.next
			w.next++
			w.mu.Unlock()
			return seq, nil
		}
		if w.moved == nil {
			w.moved = make(chan struct{})
		}
		moved := w.moved
		w.mu.Unlock()
		select {
		case <-moved:
		case <-w.expired:
			return 0, nil
		case <-ctx.Done():
			return 0, endOf(ctx, ashlar.E("session", ashlar.Overloaded, "", nil))
		}
	}
}

// Finish notes that a number is answered, or will not be asked for again.
// From then on servers may be told to refuse it for good.
func (w *Window) Finish(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if seq != w.lowest {
		w.finished[seq] = true
		return
	}
	for w.lowest++; w.finished[w.lowest]; w.lowest++ {
		delete(w.finished, w.lowest)
	}
	if w.moved != nil {
		close(w.moved)
		w.moved = nil
	}
}

// Lowest returns the lowest unanswered number.
func (w *Window) Lowest() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lowest
}
