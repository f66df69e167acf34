package vfs

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
)

// lives counts the times that a Mem was mounted.
var lives atomic.Uint64

// Life implements FS. KillClone has the life of its original, CrashClone one of its own.
func (m *Mem) Life(name string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := m.lookup("statfs", name)
	return fmt.Sprintf("mem %016x", m.life), err
}

func (m *Mem) SyncAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.lookup("syncfs", name); err != nil {
		return err
	}
	for _, op := range m.ops {
		op.apply(func(n *memNode) map[string]*memNode { return n.durable })
	}
	m.ops = nil
	m.eachFile(func(n *memNode) { n.sync() })
	if err := m.untold; err != nil {
		m.untold, m.life = nil, lives.Add(1)
		return pathErr("syncfs", name, err)
	}
	return nil
}

// FailWriteback has the disk fail to write what is neither synced nor flushed. As in Linux
// those pages count as written from then on: they are read as they are, and no sync writes
// them. Who has a file open is told by its next sync, and somebody by SyncAll, once.
func (m *Mem) FailWriteback() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.eachFile(func(n *memNode) {
		failed := false
		for i, old := range n.old {
			if n.flushed[i] {
				continue
			}
			if n.stale == nil {
				n.stale = map[int64][]byte{}
			}
			n.stale[i] = old
			delete(n.old, i)
			failed = true
		}
		if failed {
			n.failures++
			m.untold = syscall.EIO
		}
	})
}

// DropCaches has the machine forget every page that counts as written: what the disk has
// is read from it.
func (m *Mem) DropCaches() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.eachFile(func(n *memNode) {
		for i, page := range n.stale {
			if page != nil {
				n.pages[i] = bytes.Clone(page)
			} else if n.pages[i] != nil {
				delete(n.pages, i)
				m.used -= memPage
			}
		}
		n.stale = nil
	})
}

// eachFile calls f for every file that has a name. m.mu must be held.
func (m *Mem) eachFile(f func(*memNode)) {
	seen := map[*memNode]bool{}
	var walk func(n *memNode)
	walk = func(n *memNode) {
		if seen[n] {
			return
		}
		seen[n] = true
		if n.dir == nil {
			f(n)
		}
		for _, name := range slices.Sorted(maps.Keys(n.dir)) {
			walk(n.dir[name])
		}
	}
	walk(m.root)
}

// told returns the error of a write-back that failed since the file was opened, once.
// Mem.mu must be held.
func (f *memFile) told() error {
	if f.failures == f.n.failures {
		return nil
	}
	f.failures = f.n.failures
	return pathErr("fdatasync", f.name, syscall.EIO)
}

func (f *memFile) Flush() error {
	if err := f.check("sync_file_range", 0); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.n.flushed == nil {
		f.n.flushed = map[int64]bool{}
	}
	for i := range f.n.old {
		f.n.flushed[i] = true
	}
	return f.told()
}
