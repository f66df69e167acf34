package state

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// keyUsePause is the least time between two reports of a gateway.
const keyUsePause = time.Second

// KeyUses collects the keys that a gateway accepts, and reports them to the leader in batches.
type KeyUses struct {
	wake chan struct{}

	mu      sync.Mutex
	pending map[wire.KeyRef]bool
}

// NewKeyUses returns a collector that reports nothing until Run is called.
func NewKeyUses() *KeyUses {
	return &KeyUses{wake: make(chan struct{}, 1), pending: map[wire.KeyRef]bool{}}
}

// Note records the use of some keys. It does not wait for the leader.
func (u *KeyUses) Note(keys ...wire.KeyRef) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, k := range keys {
		u.pending[k] = true
	}
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// Run sends the reports with call until ctx ends.
func (u *KeyUses) Run(ctx context.Context, clk clock.Clock, call func(ctx context.Context, request, reply wire.Message) error) {
	for {
		select {
		case <-u.wake:
		case <-ctx.Done():
			return
		}
		u.mu.Lock()
		keys := slices.Sorted(maps.Keys(u.pending))
		clear(u.pending)
		u.mu.Unlock()
		for batch := range slices.Chunk(keys, wire.KeysPageMax) {
			if call(ctx, &wire.ReportKeyUse{Keys: batch}, nil) != nil {
				u.Note(batch...)
			}
		}
		clock.Sleep(ctx, clk, keyUsePause)
	}
}
