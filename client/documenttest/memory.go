// Package documenttest provides an in-memory [ashlar.DocumentStore]. Use it in tests that need
// configuration records but no running masters.
package documenttest

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
)

// Memory stores documents in memory with the same semantics as the masters. The zero value is an
// empty store that is ready to use.
type Memory struct {
	mu       sync.Mutex
	docs     map[string]ashlar.Document
	revision uint64
	changed  map[string]uint64 // when, by name; deleted ones too
	wake     chan struct{}     // closed at the next change

	// BeforePut, if set, is called before each change. A test can use it to simulate a concurrent
	// change.
	BeforePut func()
}

func (m *Memory) Documents(_ context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []ashlar.Document
	for name, d := range m.docs {
		if strings.HasPrefix(name, prefix) {
			d.Value = slices.Clone(d.Value)
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b ashlar.Document) int { return strings.Compare(a.Name, b.Name) })
	return out, m.revision, nil
}

func (m *Memory) PutDocuments(_ context.Context, docs ...ashlar.Document) error {
	if f := m.BeforePut; f != nil {
		m.BeforePut = nil
		f()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range docs {
		switch old, there := m.docs[d.Name]; {
		case there && d.Version == 0:
			return ashlar.E("write configuration record", ashlar.Exist, d.Name, nil)
		case old.Version != d.Version:
			return ashlar.E("write configuration record", ashlar.Conflict, d.Name, nil)
		}
	}
	if m.docs == nil {
		m.docs, m.changed = map[string]ashlar.Document{}, map[string]uint64{}
	}
	m.revision++
	for _, d := range docs {
		m.changed[d.Name] = m.revision
		if d.Value == nil {
			delete(m.docs, d.Name)
			continue
		}
		m.docs[d.Name] = ashlar.Document{Name: d.Name, Version: m.revision, Value: slices.Clone(d.Value)}
	}
	if m.wake != nil {
		close(m.wake)
		m.wake = nil
	}
	return nil
}

func (m *Memory) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	for {
		m.mu.Lock()
		for name, at := range m.changed {
			if strings.HasPrefix(name, prefix) && at > revision {
				defer m.mu.Unlock()
				return m.revision, nil
			}
		}
		if m.wake == nil {
			m.wake = make(chan struct{})
		}
		wake := m.wake
		m.mu.Unlock()
		select {
		case <-wake:
		case <-ctx.Done():
			return revision, ctx.Err()
		}
	}
}
