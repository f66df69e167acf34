package store

import (
	"bytes"
	"context"
	"io/fs"
	"slices"
	"sync"
)

// Memory is a store in memory, for tests and the simulation. The zero value is an empty store.
type Memory struct {
	mu      sync.Mutex
	objects map[string][]byte
}

func (*Memory) String() string { return "memory" }

func (m *Memory) Create(ctx context.Context, name string, data []byte) error {
	if err := checkName(name); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if existing, ok := m.objects[name]; ok {
		return describe(m, "write", name, checkSame(existing, data))
	}
	if m.objects == nil {
		m.objects = map[string][]byte{}
	}
	m.objects[name] = bytes.Clone(data)
	return nil
}

func (m *Memory) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, ok := m.objects[name]
	if !ok {
		return nil, describe(m, "read", name, fs.ErrNotExist)
	}
	size := int64(len(data))
	return bytes.Clone(data[min(offset, size):][:available(size, offset, length)]), ctx.Err()
}

func (m *Memory) List(ctx context.Context, prefix string) (objects []Object, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, data := range m.objects {
		if listed(name, prefix) {
			objects = append(objects, Object{Name: name, Size: int64(len(data))})
		}
	}
	slices.SortFunc(objects, byName)
	return objects, ctx.Err()
}

func (m *Memory) Delete(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, name)
	return nil
}
