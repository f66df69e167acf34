package main

import (
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	// The machine has settled when its CPU utilization stays below settledBusy for settledFor.
	settledBusy = 0.15
	settledFor  = 1200 * time.Millisecond
	settleStep  = 200 * time.Millisecond
	settleMax   = 15 * time.Second
)

// settle waits for the background work of earlier phases, such as the removal of deleted files' data.
// Otherwise a short phase would measure that work too.
func settle() {
	syscall.Sync()
	ticks := time.NewTicker(settleStep)
	defer ticks.Stop()
	began, last := time.Now(), harness.CurrentUsage()
	for quiet := began; time.Since(quiet) < settledFor && time.Since(began) < settleMax; {
		<-ticks.C
		now := harness.CurrentUsage()
		if now.Busy(last) > settledBusy {
			quiet = time.Now()
		}
		last = now
	}
}
