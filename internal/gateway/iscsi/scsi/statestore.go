package scsi

import (
	"context"
	"sync"
)

// StateStore stores the encoded State of a logical unit. The stores of all gateways of a logical unit share one value.
type StateStore interface {
	// Load returns the value, nil if there is none yet.
	Load(ctx context.Context) ([]byte, error)
	// Update calls change with the value and puts in its place what change
	// returns, unless that is nil; nobody changes it in between. It may call
	// change more than once. When it returns nil the new value is durable.
	// An error of change is returned as it is.
	Update(ctx context.Context, change func(old []byte) ([]byte, error)) error
}

// MemoryStateStore keeps a value in memory. Its zero value is ready for use.
type MemoryStateStore struct {
	mu    sync.Mutex
	value []byte
}

func (s *MemoryStateStore) Load(ctx context.Context) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value, ctx.Err()
}

func (s *MemoryStateStore) Update(ctx context.Context, change func(old []byte) ([]byte, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	b, err := change(s.value)
	if err == nil && b != nil {
		s.value = b
	}
	return err
}
