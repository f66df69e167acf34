package scsi

import (
	"context"
	"sync"
)

// Keeper keeps what a logical unit must not forget: an encoded State. All
// gateways of a logical unit have Keepers of the same value.
type Keeper interface {
	// Load returns the value, nil if there is none yet.
	Load(ctx context.Context) ([]byte, error)
	// Update calls change with the value and puts in its place what change
	// returns, unless that is nil; nobody changes it in between. It may call
	// change more than once. When it returns nil the new value is durable.
	// An error of change is returned as it is.
	Update(ctx context.Context, change func(old []byte) ([]byte, error)) error
}

// MemoryKeeper keeps a value as long as the process lives. Its zero value is
// ready for use.
type MemoryKeeper struct {
	mu    sync.Mutex
	value []byte
}

func (k *MemoryKeeper) Load(ctx context.Context) ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.value, ctx.Err()
}

func (k *MemoryKeeper) Update(ctx context.Context, change func(old []byte) ([]byte, error)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	b, err := change(k.value)
	if err == nil && b != nil {
		k.value = b
	}
	return err
}
