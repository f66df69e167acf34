package leader

import (
	"sync"
)

// Workers lets a task run one goroutine for each key, so that a blocked volume or node does not delay
// the others. The zero value is ready to use.
type Workers[K comparable] struct {
	running sync.Map
	failed  sync.Map // the error of each key's last run
}

// Start runs work, unless work for the key is in progress. It returns the error of the key's last
// completed run, which the task should return.
func (w *Workers[K]) Start(l Leader, k K, work func() error) error {
	last, _ := w.failed.Load(k)
	if _, running := w.running.LoadOrStore(k, true); !running {
		l.Go(func() {
			defer w.running.Delete(k)
			if err := work(); err != nil {
				w.failed.Store(k, err)
			} else {
				w.failed.Delete(k)
			}
		})
	}
	err, _ := last.(error)
	return err
}
