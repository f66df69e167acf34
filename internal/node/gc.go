package node

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// By default Go collects when the garbage equals the live heap. A node with a large heap collects sooner:
// at garbageMax bytes or at garbageLeast percent of the live heap, whichever is more.
const (
	garbageMax   = 128 << 20
	garbageLeast = 50
	garbageEvery = time.Second
)

// garbagePercent returns the argument of debug.SetGCPercent for a live heap of the given size.
func garbagePercent(live uint64) int {
	return int(min(100, max(garbageLeast, 100*garbageMax/max(live, 1))))
}

// tuneGC adjusts the GC percentage to the live heap until ctx ends. It does nothing if GOGC is set.
func tuneGC(ctx context.Context) {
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
		if now := garbagePercent(live[0].Value.Uint64()); now != was { // SetGCPercent stops the world
			debug.SetGCPercent(now)
			was = now
		}
	}
}
