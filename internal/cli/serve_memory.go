package cli

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Go collects garbage when there is as much of it as there is memory in use. A node that uses
// much lets less gather: garbageMax bytes, or garbageLeast per cent of what is in use.
const (
	garbageMax   = 128 << 20
	garbageLeast = 50
	garbageEvery = time.Second
)

// garbagePercent is for debug.SetGCPercent while so many bytes are in use.
func garbagePercent(live uint64) int {
	return int(min(100, max(garbageLeast, 100*garbageMax/max(live, 1))))
}

// boundGarbage follows what is in use until ctx ends, unless GOGC says when to collect.
func boundGarbage(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(garbageEvery)
	defer tick.Stop()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for was := 100; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		metrics.Read(live)
		if now := garbagePercent(live[0].Value.Uint64()); now != was { // to set it stops all goroutines
			debug.SetGCPercent(now)
			was = now
		}
	}
}
