package kv

import (
	"strings"
	"sync"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
)

// failedPause is how long a flush or compaction that failed waits before it is
// tried again: the disk is full, or fails.
const failedPause = 100 * time.Millisecond

// pace keeps the engine from trying at once, for ever, what has just failed. The
// engine tells of failures with its lock held, which every reader needs: so a flush
// waits where it makes its table, and a compaction is not granted.
type pace struct {
	scheduler *pebbleenv.Scheduler

	mu    sync.Mutex
	again time.Time
}

// failed notes a failure. It does not wait.
func (p *pace) failed() {
	p.mu.Lock()
	p.again = time.Now().Add(failedPause)
	p.mu.Unlock()
	p.scheduler.Pause(failedPause)
}

// wait returns when a table may be made again.
func (p *pace) wait() {
	p.mu.Lock()
	left := time.Until(p.again)
	p.mu.Unlock()
	if left > 0 {
		<-time.After(left)
	}
}

// tableSuffix ends the names of the engine's tables.
const tableSuffix = ".sst"

// paced has tables made at a pace. The engine makes them without its lock.
type paced struct {
	pebblevfs.FS
	pace *pace
}

func (p paced) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	if strings.HasSuffix(name, tableSuffix) {
		p.pace.wait()
	}
	return p.FS.Create(name, c)
}

// Unwrap is for the engine's own inspection of its file systems.
func (p paced) Unwrap() pebblevfs.FS { return p.FS }
