// Package parallel sends a request to several targets at the same time.
package parallel

import (
	"context"
	"sync"
	"time"
)

// Map calls ask for all targets concurrently, with a time limit. It returns the
// results in the order of the targets.
func Map[T, R any](ctx context.Context, limit time.Duration, targets []T, ask func(context.Context, T) R) []R {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out := make([]R, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() { out[i] = ask(ctx, t) })
	}
	wg.Wait()
	return out
}
