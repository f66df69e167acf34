package leader

import (
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Workers lets a task run one goroutine for each key, so that a blocked volume or node does not delay
// the others. The zero value is ready to use.
type Workers[K comparable] struct{ byKey sync.Map }

type worker struct {
	running atomic.Bool
	failure LastFailure
}

// Start runs work, unless work for the key is in progress. It returns the error of the key's last
// completed run, which the task should return.
func (w *Workers[K]) Start(l Leader, k K, work func() error) error {
	stored, _ := w.byKey.LoadOrStore(k, new(worker))
	x, clk := stored.(*worker), l.Term().Clock
	last := x.failure.Recent(clk.Now())
	if x.running.CompareAndSwap(false, true) {
		l.Go(func() {
			if err := work(); err != nil {
				x.failure.Set(clk.Now(), err)
				x.running.Store(false)
			} else {
				w.byKey.Delete(k)
			}
		})
	}
	return last
}

// LastFailure passes an error from a goroutine to the task that has started it. The zero value has no error.
type LastFailure struct {
	mu  sync.Mutex
	err error
	at  clock.Time
}

// Set records an error.
func (f *LastFailure) Set(now clock.Time, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err, f.at = err, now
}

// Recent returns the error unless it is old. An old error says nothing about a retry that is still running.
func (f *LastFailure) Recent(now clock.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.at) >= FailingAfter/2 {
		return nil
	}
	return f.err
}
