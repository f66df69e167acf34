package vfs

import "syscall"

// Overwrite changes bytes of a file as a faulty device does: in the cache and on stable
// storage at once. The file's size and time stay, and nothing else of it is synced.
func (m *Mem) Overwrite(name string, p []byte, off int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("write", name)
	if err != nil {
		return err
	}
	if n.dir != nil || off < 0 || off+int64(len(p)) > n.size {
		return pathErr("write", name, syscall.EINVAL)
	}
	for len(p) > 0 {
		i, at := off/memPage, off%memPage
		if n.pages[i] == nil {
			n.pages[i] = make([]byte, memPage)
			m.used += memPage
		}
		c := copy(n.pages[i][at:], p)
		if old := n.old[i]; old != nil {
			copy(old[at:], p)
		}
		p, off = p[c:], off+int64(c)
	}
	return nil
}
