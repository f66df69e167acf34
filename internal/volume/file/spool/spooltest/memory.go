// Package spooltest keeps a spool in memory, for tests and the simulation.
package spooltest

import (
	"maps"
	"sync"
)

const pageSize = 4096

// Memory is a sparse spool.Storage. The zero value is empty.
type Memory struct {
	mu    sync.Mutex
	pages map[int64][pageSize]byte
}

// Copy returns the storage as the death of its process would leave it now.
func (m *Memory) Copy() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Memory{pages: maps.Clone(m.pages)}
}

// Size returns the allocated space, in bytes.
func (m *Memory) Size() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.pages) * pageSize
}

func (m *Memory) ReadAt(p []byte, off int64) (n int, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for n < len(p) {
		at := off + int64(n)
		page := m.pages[at/pageSize]
		n += copy(p[n:], page[at%pageSize:])
	}
	return n, nil
}

func (m *Memory) WriteAt(p []byte, off int64) (n int, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pages == nil {
		m.pages = map[int64][pageSize]byte{}
	}
	for n < len(p) {
		at := off + int64(n)
		page := m.pages[at/pageSize]
		n += copy(page[at%pageSize:], p[n:])
		m.pages[at/pageSize] = page
	}
	return n, nil
}

// Truncate drops the pages beyond size.
func (m *Memory) Truncate(size int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.pages, func(n int64, _ [pageSize]byte) bool { return n*pageSize >= size })
	return nil
}
