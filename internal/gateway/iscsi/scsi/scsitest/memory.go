// Package scsitest gives tests a device in memory.
package scsitest

import (
	"context"
	"sync"
	"sync/atomic"
)

// page is the granularity in which a Memory knows what it holds.
const page = 4096

// Memory is a scsi.Device in memory.
type Memory struct {
	block uint32
	// Syncs counts calls of Sync, and writes that were to be stable.
	Syncs atomic.Int64
	// Before, if set, is called before each operation ("read", "write", "zero",
	// "sync"); its error fails the operation.
	Before func(ctx context.Context, op string) error

	size atomic.Uint64
	mu   sync.RWMutex // guards what follows
	data []byte
	held []bool // by page
}

// New makes a device of a size and block size, all zeros.
func New(size uint64, block uint32) *Memory {
	m := &Memory{block: block}
	m.Resize(size)
	return m
}

// Resize changes the size.
func (m *Memory) Resize(size uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, held := make([]byte, size), make([]bool, (size+page-1)/page)
	copy(data, m.data)
	copy(held, m.held)
	m.data, m.held = data, held
	m.size.Store(size)
}

func (m *Memory) Size() uint64 { return m.size.Load() }

func (m *Memory) BlockSize() uint32 { return m.block }

func (m *Memory) before(ctx context.Context, op string) error {
	if m.Before == nil {
		return nil
	}
	return m.Before(ctx, op)
}

func (m *Memory) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if err := m.before(ctx, "read"); err != nil {
		return err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	copy(p, m.data[off:off+uint64(len(p))])
	return nil
}

func (m *Memory) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	if err := m.before(ctx, "write"); err != nil {
		return err
	}
	if sync {
		m.Syncs.Add(1)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(m.data[off:off+uint64(len(p))], p)
	for i := off / page; i*page < off+uint64(len(p)); i++ {
		m.held[i] = true
	}
	return nil
}

// Zero deallocates only whole pages.
func (m *Memory) Zero(ctx context.Context, off, n uint64) error {
	if err := m.before(ctx, "zero"); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.data[off : off+n])
	for i := (off + page - 1) / page; (i+1)*page <= off+n; i++ {
		m.held[i] = false
	}
	return nil
}

func (m *Memory) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	for _, r := range ranges {
		if err := m.Zero(ctx, r[0], r[1]-r[0]); err != nil {
			return err
		}
	}
	m.Syncs.Add(1)
	return nil
}

func (m *Memory) Sync(ctx context.Context) error {
	m.Syncs.Add(1)
	return m.before(ctx, "sync")
}

func (m *Memory) Data(_ context.Context, off, n uint64) ([][2]uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var out [][2]uint64
	for at := off; at < off+n; {
		next := min((at/page+1)*page, off+n)
		if m.held[at/page] {
			if len(out) > 0 && out[len(out)-1][1] == at {
				out[len(out)-1][1] = next
			} else {
				out = append(out, [2]uint64{at, next})
			}
		}
		at = next
	}
	return out, nil
}
